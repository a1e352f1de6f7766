# SPDX-License-Identifier: Apache-2.0
# Pyralog's modules form layers, and each module links only against lower layers (src/README.md).
# libdir is set because Meson defaults to lib64 without dpkg-dev, and Debian's linker and pkg-config do not search there.
# The standard is C23, which Debian's Meson knows as c2x.
project('pyralog', 'c',
  version: '0.5.0',
  license: 'Apache-2.0',
  meson_version: '>=1.0.1',
  default_options: ['c_std=c2x', 'warning_level=3', 'buildtype=debugoptimized', 'b_pie=true', 'libdir=lib'])

cc = meson.get_compiler('c')
python = find_program(run_command('tools/python.sh', check: true).stdout().strip())
if not cc.compiles(files('tools/c23_probe.c'), args: '-std=c2x', name: 'C23')
  error('Pyralog needs GCC 16, or clang 19 or later, but @0@ @1@ lacks features of C23.'.format(cc.get_id(), cc.version()),
    'On Debian, tools/setup.sh installs clang. Then configure a new directory: CC=$(tools/compiler.sh) meson setup DIRECTORY')
endif
if cc.sizeof('void *') < 8
  error('Pyralog needs a 64-bit machine: offsets, mappings and WAL positions are 64 bits wide.')
endif

add_project_arguments('-D_GNU_SOURCE', '-DPYR_VERSION="@0@"'.format(meson.project_version()), language: 'c')
add_project_arguments(cc.get_supported_arguments(
  '-Wshadow', '-Wconversion', '-Wsign-conversion', '-Wstrict-prototypes', '-Wmissing-prototypes',
  '-Wold-style-definition', '-Wvla', '-Walloca', '-Wundef', '-Wcast-qual', '-Wcast-align', '-Wformat=2',
  '-Wwrite-strings', '-Wpointer-arith', '-Wswitch-enum', '-Wimplicit-fallthrough',
  '-Wnull-dereference', '-Wredundant-decls', '-Wdate-time',
  '-Wlogical-op', '-Wduplicated-cond', '-Wduplicated-branches', '-Wjump-misses-init',
  '-Wmissing-variable-declarations', '-Wcomma', '-Wextra-semi-stmt', '-Wshorten-64-to-32',
  '-Wunreachable-code', '-Wno-format-truncation', '-fno-omit-frame-pointer'), language: 'c')
# Since GCC 15, the initializer of a union leaves the bytes of its larger members undefined. The code expects zeros there.
add_project_arguments(cc.get_supported_arguments('-fzero-init-padding-bits=unions'), language: 'c')

# Every optimized build is one for users, unless it has a sanitizer. With --buildtype=plain, the packager sets all flags.
has_sanitizer = get_option('b_sanitize') != 'none'
is_for_users = not has_sanitizer and get_option('optimization') not in ['0', 'g']
has_slow_assertions = get_option('assert_slow').disable_auto_if(is_for_users).allowed()
is_hardened = get_option('hardening').disable_auto_if(not is_for_users or get_option('buildtype') == 'plain').allowed()
if is_for_users
  # Unlike GCC, clang inlines functions even if that makes a frame much larger.
  frame_bytes_max = cc.get_id() == 'clang' ? '16384' : '8192'
  add_project_arguments(cc.get_supported_arguments('-Wframe-larger-than=' + frame_bytes_max), language: 'c')
endif

# The default build should finish soon. Its debug information has only functions and lines, which compiles a fifth faster
# (-Dc_args=-g adds the rest), and the modules that are off the data path are optimized less.
off_data_path = []
if is_for_users and get_option('buildtype') == 'debugoptimized'
  add_project_arguments('-g1', '-pipe', language: 'c')
  # Debian 12's Valgrind cannot read the DWARF 5 of clang.
  add_project_arguments(cc.get_supported_arguments('-fdebug-default-version=4'), language: 'c')
  off_data_path = ['optimization=1']
elif has_sanitizer and not get_option('fuzz')
  off_data_path = ['optimization=0']
endif

# An optimized build compiles up to 16 files of a module as one unit, which takes half the time. File-scope names must therefore
# be unique in their module. An unoptimized build compiles each file alone, and suits editors and quick rebuilds.
unity = get_option('optimization') == '0' ? [] : ['unity=on', 'unity_size=16']
module = {'gnu_symbol_visibility': 'hidden', 'override_options': unity}
cold_module = module + {'override_options': unity + off_data_path}
# A unit includes its files by absolute path, which must not end up in messages.
add_project_arguments('-ffile-prefix-map=@0@/='.format(meson.project_build_root()), language: 'c')

# The parser of Protobuf schemas is the only C++ file. A program that contains it is linked as C++.
has_cpp = not get_option('protobuf').disabled() and add_languages('cpp', required: get_option('protobuf'), native: false)
if is_hardened
  foreach language : has_cpp ? ['c', 'cpp'] : ['c']
    compiler = meson.get_compiler(language)
    add_project_arguments(compiler.get_supported_arguments(
      '-U_FORTIFY_SOURCE', '-D_FORTIFY_SOURCE=2', '-fstack-protector-strong',
      '-fstack-clash-protection', '-fcf-protection'), language: language)
    add_project_link_arguments(compiler.get_supported_link_arguments(
      '-Wl,-z,relro', '-Wl,-z,now', '-Wl,-z,noexecstack', '-Wl,-z,separate-code'), language: language)
  endforeach
endif
if get_option('fuzz')
  add_project_arguments('-fsanitize=fuzzer-no-link', language: 'c')
endif
if has_slow_assertions
  add_project_arguments('-DPYR_ASSERT_SLOW', language: 'c')
endif
if get_option('static')
  add_project_arguments('-DPYR_STATIC', '-ffunction-sections', '-fdata-sections', language: 'c')
endif
if get_option('mutants')
  add_project_arguments('-DPYR_MUTANTS', language: 'c')
endif

includes = include_directories('include', 'src')

dep_threads = dependency('threads')
dep_uring = dependency('liburing', version: '>=2.3', include_type: 'system')
dep_lz4 = dependency('liblz4', version: '>=1.9.4', include_type: 'system')
dep_cjson = dependency('libcjson', version: '>=1.7.15', include_type: 'system')
dep_isal = dependency('libisal', version: '>=2.30', include_type: 'system')
dep_xxhash = dependency('libxxhash', version: '>=0.8.1', include_type: 'system')
dep_ssl = dependency('openssl', version: '>=3.0', include_type: 'system')
dep_pcre2 = dependency('libpcre2-8', version: '>=10.36', include_type: 'system')
dep_zlib = dependency('zlib', include_type: 'system')
dep_zstd = dependency('libzstd', required: get_option('zstd'), include_type: 'system')
dep_sqlite = dependency('sqlite3', version: '>=3.38', required: get_option('sqlite'), include_type: 'system')
dep_nng = cc.find_library('nng', has_headers: 'nng/nng.h') # Its package has no pkg-config file.
nng_parts = []
foreach part : ['MAJOR', 'MINOR', 'PATCH']
  nng_parts += cc.get_define(f'NNG_@part@_VERSION', prefix: '#include <nng/nng.h>')
endforeach
nng_version = '.'.join(nng_parts)
if nng_version.version_compare('<1.5.2') or nng_version.version_compare('>=1.13')
  error(f'Found nng @nng_version@, but Pyralog needs 1.5.2 to 1.12. It relies on behavior that nng does not promise: before you',
    'allow another version, check the list in src/transport/nng_stream.c and run the test transport_nng.')
endif
dep_math = cc.find_library('m', required: false)
dep_snappy = cc.find_library('snappy', has_headers: 'snappy-c.h', required: get_option('snappy'))

dep_microhttpd = dependency('libmicrohttpd', version: '>=0.9.75', include_type: 'system')
dep_curl = dependency('libcurl', version: '>=7.76', include_type: 'system')
dep_rdkafka = dependency('rdkafka', version: '>=2.0.2', required: get_option('rdkafka'), include_type: 'system')
# Few processes need these two libraries, so they are loaded on first use. A static program has them built in.
is_static = get_option('static')
dep_curl_on_demand = is_static ? dep_curl : [dep_curl.partial_dependency(compile_args: true), dependency('dl')]
dep_rdkafka_on_demand = is_static ? dep_rdkafka : [dep_rdkafka.partial_dependency(compile_args: true), dependency('dl')]

dep_protobuf = dependency(has_cpp ? 'protobuf' : '', version: ['>=3.15', '<3.22'], required: get_option('protobuf').enabled(),
  method: 'pkg-config', include_type: 'system')
# Debian has the parser in libprotobuf, but its header in libprotoc-dev.
if dep_protobuf.found() and not meson.get_compiler('cpp').has_header('google/protobuf/compiler/parser.h', dependencies: dep_protobuf,
  required: get_option('protobuf').enabled())
  dep_protobuf = dependency('', required: false)
endif

dep_cmocka = dependency('cmocka', required: get_option('tests'), method: 'pkg-config', include_type: 'system')

# pyralog-sim links the simulator, so the order is: the libraries in src, then test/sim, then the programs in src/cli.
subdir('src')
if dep_cmocka.found()
  subdir('test/lib')
endif
subdir('test/history')
subdir('test/sim')
subdir('src/cli')
subdir('examples')
subdir('docs/man')
if dep_cmocka.found()
  subdir('test')
  subdir('tools')
elif not get_option('tests').disabled()
  # Without a test, `meson test` would report success.
  test('needs_cmocka', find_program('sh'), args: ['-c',
    'echo "The tests need cmocka. Run tools/setup.sh, and then: meson setup --reconfigure -Dtests=enabled BUILD"; exit 1'])
endif
subdir('bench')

summary({
  'Hardening': is_hardened,
  'Protobuf schemas (need libprotobuf)': dep_protobuf.found(),
  'Slow assertions': has_slow_assertions,
  'Tests (need cmocka)': dep_cmocka.found()}, bool_yn: true)
