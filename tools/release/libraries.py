# SPDX-License-Identifier: Apache-2.0
"""Provide a static build of every library that Pyralog uses.

All code comes from Debian, and so has its security fixes. Most libraries are Debian's own static builds. The others are compiled from
Debian's sources, because Debian has no static build or because its build needs Kerberos, LDAP or another TLS library.
"""

import hashlib
import json
import os
import shlex
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import sysroot
import toolchains
from .target import run

# The Debian release that provides the libraries, whichever release runs the build.
RELEASE = "trixie"
# The package with the static library, and the license under which Pyralog uses it.
BINARIES = {
    "libc6-dev": "LGPL-2.1-or-later",
    "libstdc++-14-dev": "GPL-3.0-or-later WITH GCC-exception-3.1",
    "libssl-dev": "Apache-2.0",
    "liburing-dev": "MIT",
    "liblz4-dev": "BSD-2-Clause",
    "libzstd-dev": "BSD-3-Clause",
    "libsnappy-dev": "BSD-3-Clause",
    "zlib1g-dev": "Zlib",
    "libxxhash-dev": "BSD-2-Clause",
    "libsqlite3-dev": "blessing",
    "libpcre2-dev": "BSD-3-Clause",
    "libjs-dygraphs": "MIT",
    "libprotobuf-dev": "BSD-3-Clause",
}
# For the image, and for the header of libprotobuf's parser.
EXTRAS = ["ca-certificates", "libprotoc-dev"]
CFLAGS = "-O2 -fPIC -ffunction-sections -fdata-sections -fstack-protector-strong -D_FORTIFY_SOURCE=2"


def environment(target):
    return {
        "CC": shlex.join(target.compiler),
        "CFLAGS": CFLAGS,
        "PKG_CONFIG_LIBDIR": target.libdir / "pkgconfig",
        "PKG_CONFIG_SYSROOT_DIR": target.sysroot,
    }


def install(target, library, headers, header_directory):
    shutil.copy(library, target.libdir)
    directory = target.sysroot / "usr" / "include" / header_directory
    directory.mkdir(exist_ok=True)
    for header in headers:
        shutil.copy(header, directory)


def write_pkg_config(target, name, library, source, requires=""):
    version = source.name.rpartition("-")[2]
    (target.libdir / "pkgconfig" / f"{name}.pc").write_text(
        f"Name: {name}\nDescription: static build\nVersion: {version}\nRequires: {requires}\nLibs: -l{library}\n"
    )


def build_with_cmake(target, source, options):
    toolchains.require("cmake")
    build = source / "static-build"
    options = {
        "CMAKE_SYSTEM_NAME": "Linux",
        "CMAKE_SYSTEM_PROCESSOR": target.cpu,
        "CMAKE_SYSROOT": target.sysroot,
        "CMAKE_FIND_ROOT_PATH_MODE_LIBRARY": "ONLY",
        "CMAKE_FIND_ROOT_PATH_MODE_INCLUDE": "ONLY",
        "CMAKE_INSTALL_PREFIX": "/usr",
        "CMAKE_INSTALL_LIBDIR": f"lib/{target.triplet}",
        "BUILD_SHARED_LIBS": "OFF",
        **options,
    }
    run("cmake", "-GNinja", "-S", source, "-B", build, *(f"-D{name}={value}" for name, value in options.items()), env=environment(target))
    run("ninja", "-C", build, "install", env={"DESTDIR": target.sysroot})


def build_cjson(target, source):
    # cJSON 1.7.18 asks for the behavior of CMake 3.0, which CMake 4 no longer has.
    options = {"CMAKE_POLICY_VERSION_MINIMUM": "3.10", "ENABLE_CJSON_TEST": "OFF", "ENABLE_CUSTOM_COMPILER_FLAGS": "OFF"}
    build_with_cmake(target, source, options)


def build_nng(target, source):
    build_with_cmake(target, source, {"NNG_ENABLE_TLS": "OFF", "NNG_TESTS": "OFF", "NNG_TOOLS": "OFF", "NNG_ENABLE_NNGCAT": "OFF"})


def build_curl(target, source):
    # With no authorities of its own, libcurl uses those of OpenSSL; see src/cli/static_start.c.
    build_with_cmake(
        target,
        source,
        {
            "HTTP_ONLY": "ON",
            "CURL_USE_OPENSSL": "ON",
            "CURL_CA_BUNDLE": "none",
            "CURL_CA_PATH": "none",
            "CURL_CA_FALLBACK": "ON",
            "BUILD_CURL_EXE": "OFF",
            "BUILD_TESTING": "OFF",
            "BUILD_EXAMPLES": "OFF",
            "BUILD_LIBCURL_DOCS": "OFF",
            "BUILD_MISC_DOCS": "OFF",
            "CURL_USE_LIBSSH2": "OFF",
            "CURL_USE_LIBPSL": "OFF",
            "USE_LIBIDN2": "OFF",
            "CURL_ZLIB": "OFF",
            "CURL_ZSTD": "OFF",
            "CURL_DISABLE_COOKIES": "ON",
            "CURL_DISABLE_NTLM": "ON",
            "CURL_DISABLE_DOH": "ON",
        },
    )
    write_pkg_config(target, "libcurl", "curl", source, "libssl libcrypto")  # Its own names shared libraries.


def build_librdkafka(target, source):
    # Its CMake files need a C++ compiler, and run test programs. With --libdir, the linker would search that directory of the host.
    run(
        "./configure",
        f"--cc={shlex.join(target.compiler)}",
        "--cxx=true",
        "--enable-ssl",
        "--enable-zlib",
        "--enable-zstd",
        "--enable-curl",
        "--enable-lz4-ext",
        "--disable-gssapi",
        "--disable-debug-symbols",
        "--disable-c11threads",
        f"--CFLAGS={CFLAGS}",
        cwd=source,
        env=environment(target),
    )
    run("make", f"-j{os.cpu_count()}", "-C", source / "src", "librdkafka.a", f"AR={target.triplet}-ar")
    install(target, source / "src" / "librdkafka.a", [source / "src" / "rdkafka.h"], "librdkafka")
    write_pkg_config(target, "rdkafka", "rdkafka", source, "libcurl libzstd liblz4 zlib")


def build_libmicrohttpd(target, source):
    run(
        "./configure",
        f"--host={target.triplet}",
        "--prefix=/usr",
        f"--libdir=/usr/lib/{target.triplet}",
        "--disable-shared",
        "--disable-https",
        "--disable-curl",
        "--disable-doc",
        "--disable-examples",
        "--disable-dauth",
        cwd=source,
        env=environment(target),
    )
    run("make", f"-j{os.cpu_count()}", "install", f"DESTDIR={target.sysroot}", cwd=source)


def build_isal(target, source):
    run(
        "make",
        f"-j{os.cpu_count()}",
        "-f",
        "Makefile.unx",
        "lib",
        "units=crc igzip",
        f"host_cpu={target.cpu}",
        "DEBUG=",
        f"CC={shlex.join(target.compiler)} -fPIC",
        f"AR={target.triplet}-ar",
        cwd=source,
    )
    install(target, (source / "bin" / "isa-l.a").rename(source / "libisal.a"), source.glob("include/*.h"), "isa-l")
    write_pkg_config(target, "libisal", "isal", source)


# The source package, its license, and its build.
SOURCES = {
    "cjson": ("MIT", build_cjson),
    "nng": ("MIT", build_nng),
    "libisal": ("BSD-3-Clause", build_isal),
    "libmicrohttpd": ("LGPL-2.1-or-later", build_libmicrohttpd),
    "curl": ("curl", build_curl),
    "librdkafka": ("BSD-2-Clause", build_librdkafka),
}
# The lists are built concurrently. librdkafka needs curl.
BUILD_ORDER = [["curl", "librdkafka"], ["libmicrohttpd", "nng", "libisal", "cjson"]]


def add_binaries(target, apt):
    """Unpack Debian's static libraries, and return them as components."""
    components = []
    for file in sysroot.unpack(apt, [*BINARIES, *EXTRAS], target.directory / "apt", target.sysroot):
        name, source, version = run("dpkg-deb", "--show", "--showformat=${Package} ${source:Package} ${source:Version}", file).split()
        if name in BINARIES or name == "ca-certificates":
            components.append(
                {
                    "name": source,
                    "version": version,
                    "license": BINARIES.get(name, "MPL-2.0"),
                    "copyright": str(target.sysroot / "usr" / "share" / "doc" / name / "copyright"),
                }
            )
    # The packages have all files in /usr, but the linker scripts of the C library still name /lib and /lib64.
    for name in ("lib", "lib64"):
        (target.sysroot / name).symlink_to(f"usr/{name}")
    # Without these links, the linker can only choose the static libraries. The Python extension needs the shared C library.
    for link in [*target.libdir.glob("*.so"), *target.sysroot.glob("usr/lib/gcc/*/*/libstdc++.so")]:
        if link.name not in ("libc.so", "libm.so"):
            link.unlink()
    return components


def add_source(target, apt, name):
    """Download, build and install the source package @name, and return it as a component."""
    license_id, build = SOURCES[name]
    directory = target.directory / "sources" / name
    directory.mkdir(parents=True)
    run(*apt, "source", "--only-source", name, cwd=directory)
    (source,) = (path for path in directory.iterdir() if path.is_dir())
    build(target, source)
    notices = source / "debian" / "copyright"
    if name == "librdkafka":
        notices = source / "LICENSES.txt"  # Debian's file omits nanopb and OpenTelemetry, which librdkafka contains.
    return {
        "name": name,
        "version": run("dpkg-parsechangelog", "-SVersion", cwd=source).strip(),
        "license": license_id,
        "copyright": str(notices),
    }


def provide(target, report):
    """Fill the sysroot of @target unless that is done, and return the list of components. Call @report with each step."""
    stamp = target.directory / f"components-{hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:12]}.json"
    if not stamp.exists():
        shutil.rmtree(target.directory, ignore_errors=True)
        report("downloading libraries")
        apt = sysroot.configure_apt(target.arch, target.directory / "apt", RELEASE)
        components = add_binaries(target, apt)
        report(f"compiling {', '.join(SOURCES)}")
        # Much of the time goes to configure scripts, which use one core.
        with ThreadPoolExecutor() as pool:
            for group in pool.map(lambda names: [add_source(target, apt, name) for name in names], BUILD_ORDER):
                components += group
        shutil.rmtree(target.directory / "apt")
        stamp.write_text(json.dumps(components))
    return json.loads(stamp.read_text())
