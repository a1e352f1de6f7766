# SPDX-License-Identifier: Apache-2.0
"""Check that `meson install` installs every file, and that programs build against the result."""

import os
import re

from shared import BUILD, C99, CXX, HEADER, HEADERS, ROOT, Case, functions

PREFIX = "usr/local"
PROGRAMS = ("pyralog", "pyralog-load", "pyralog-sim")


class Tree(Case):
    def setUp(self):
        super().setUp()
        # A packager's DESTDIR may contain spaces.
        self.destination = self.directory / "dest dir"
        self.run_program(["meson", "install", "--no-rebuild", "--quiet", "-C", BUILD], env=dict(os.environ, DESTDIR=str(self.destination)))
        self.prefix = self.destination / PREFIX
        self.library = next(self.prefix.glob("lib/**/libpyralog.a")).parent

    def package(self, *words):
        """Run pkg-config on the installed library and return its output as a list."""
        env = dict(os.environ, PKG_CONFIG_PATH=str(self.library / "pkgconfig"), PKG_CONFIG_SYSROOT_DIR="")
        # The .pc file names the final prefix, so map its paths into DESTDIR.
        output = self.run_program(["pkg-config", *words, "pyralog"], env=env).split()
        return [re.sub(rf"^(-[IL])/{PREFIX}", rf"\1{self.prefix}", word) for word in output]

    def build(self, compiler, name, linked):
        program = self.directory / name
        self.run_program(
            [*compiler, ROOT / "examples" / f"{name}.c", "-x", "none", "-o", program, *self.package("--cflags"), "-pthread", *linked]
        )
        return program

    def shared(self):
        return [*self.package("--libs"), f"-Wl,-rpath,{self.library}"]

    def static(self):
        words = self.package("--static", "--libs")
        return [self.library / "libpyralog.a" if word == "-lpyralog" else word for word in words]

    def check_programs(self, linked):
        for index, compiler in enumerate((C99, CXX)):
            directory = self.directory / f"data{index}"
            output = self.run_program([self.build(compiler, "append", linked), directory])
            self.assertEqual(output, "offset 0, copies on stable storage: 1\n0: hello\n")
            output = self.run_program([self.build(compiler, "tail", linked), directory])
            self.assertEqual(output.count("\n"), 10)
            output = self.run_program([self.build(compiler, "produce", linked), "no where"], status=1)
            self.assertEqual(output, "the host of 'no where:9192' is neither a name nor a number such as 127.0.0.1 or [::1]\n")

    def test_everything_is_in_place(self):
        """installed: programs, header, libraries, pkg-config file, pages, completions, unit"""
        for path in ("include/pyralog.h", "include/pyralog/client.h", "share/man/man3/pyr_log.3"):
            self.assertTrue((self.prefix / path).exists(), path)
        for name in PROGRAMS:
            for path in (
                f"bin/{name}",
                f"share/man/man1/{name}.1",
                f"share/bash-completion/completions/{name}",
                f"share/zsh/site-functions/_{name}",
            ):
                self.assertTrue((self.prefix / path).exists(), path)
        for name in ("libpyralog.so", "libpyralog.so.1", "libpyralog.a", "pkgconfig/pyralog.pc"):
            self.assertTrue((self.library / name).exists(), name)
        for name in functions():
            self.assertTrue((self.prefix / f"share/man/man3/{name}.3").exists(), name)
        unit = (self.prefix / "lib/systemd/system/pyralog.service").read_text()
        self.assertRegex(unit, r"(?m)^ExecStart=/usr/\S*bin/pyralog serve ")
        self.assertEqual(sorted(path.name for path in self.destination.iterdir()), ["usr"])

    def test_hardening(self):
        """installed: every program and library is hardened"""
        self.assert_hardened(self.prefix)

    def test_nothing_internal_is_installed(self):
        """installed: no internal header, archive or program is installed"""
        names = sorted(path.name for path in self.prefix.rglob("*") if path.suffix in (".h", ".a"))
        self.assertEqual(names, sorted(["libpyralog.a", *(path.name for path in HEADERS)]))
        self.assertEqual(sorted(path.name for path in self.prefix.glob("bin/*")), list(PROGRAMS))

    def test_programs_use_the_shared_library(self):
        """installed: an example builds and runs against the shared library, in C and in C++"""
        self.check_programs(self.shared())
        program = self.directory / "append"
        self.assertIn("[libpyralog.so.1]", self.run_program(["readelf", "-d", program]))

    def test_programs_use_the_static_library(self):
        """installed: an example builds and runs against the static library, in C and in C++"""
        self.check_programs(self.static())
        program = self.directory / "append"
        self.assertNotIn("libpyralog", self.run_program(["readelf", "-d", program]))

    def test_cmake_finds_the_library(self):
        """installed: a CMake project builds a C99 and a C++ program from the installed files alone"""
        build, data = self.directory / "build", self.directory / "data"
        self.run_program(["cmake", "-G", "Ninja", "-S", ROOT / "test/install/outside", "-B", build, f"-DCMAKE_PREFIX_PATH={self.prefix}"])
        self.run_program(["cmake", "--build", build])

        version = self.run_program([build / "in_c", data])

        self.assertIn(f"Version: {version}", (self.library / "pkgconfig/pyralog.pc").read_text())
        self.assertEqual(self.run_program([build / "in_cpp", data]), "1815, 2 keys\n")

    def test_no_type_has_the_name_of_a_function(self):
        """installed: no struct or enum has the name of a function, which would hide it in C++"""
        types = set(re.findall(r"\b(?:struct|enum) (pyr_\w+)", HEADER))
        self.assertEqual(types & set(functions()), set())

    def test_static_library_hides_internal_names(self):
        """installed: the static library's internal names do not clash with a program's own"""
        names = [
            "wal_open",
            "segment_log_open",
            "io_create",
            "err_set",
            "crc32c",
            "batch_header_read",
            "store_lock",
            "log_seal",
            "ring_push",
            "list_push",
        ]
        source = self.directory / "names.c"
        source.write_text(
            "#include <pyralog.h>\n#include <stdio.h>\n"
            + "".join(f"int {name}(void);\nint {name}(void) {{ return 1; }}\n" for name in names)
            + "int main(void)\n{\n    puts(pyr_version());\n    struct pyr_log *log;\n"
            '    return pyr_log_open("", NULL, &log, NULL) == PYR_OK;\n}\n'
        )
        program = self.directory / "names"
        self.run_program([*C99, source, *self.package("--cflags"), "-o", program, *self.static()])
        self.assertTrue(self.run_program([program]).startswith("0."))

    def test_pkg_config_keeps_dependencies_private(self):
        """installed: linking the shared library needs only -lpyralog"""
        self.assertEqual([word for word in self.package("--libs") if word.startswith("-l")], ["-lpyralog"])
        static = self.package("--static", "--libs")
        for word in ("-luring", "-llz4", "-lisal", "-lz", "-lssl", "-lcrypto", "-pthread"):
            self.assertIn(word, static)

    def test_functions_link_to_their_pages(self):
        """installed: man finds each function by its name"""
        page = self.prefix / "share/man/man3/pyr_log_append.3"
        self.assertEqual(page.read_text(), ".so man3/pyr_log.3\n")
