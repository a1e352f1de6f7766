# SPDX-License-Identifier: Apache-2.0
# The subdirectories are in different layers (README.md), so each is a library. src/meson.build adds those above the node.
schema_codec_lib = static_library('schema_codec',
  'codec/avro_decode.c', 'codec/avro_encode.c', 'codec/codec.c', 'codec/json_tree.c', 'codec/keys.c', 'codec/layout.c',
  'codec/logical.c', 'codec/outbuf.c', 'codec/protobuf_decode.c', 'codec/protobuf_encode.c', 'codec/sink.c',
  implicit_include_directories: false, dependencies: [io_dep, record_dep, dep_math], kwargs: module)
schema_codec_dep = declare_dependency(link_with: schema_codec_lib, dependencies: [io_dep, record_dep, dep_math])

protobuf_parser = []
schema_protobuf_dep = [] # For a program that has the parser built in: a static one, or a test.
if dep_protobuf.found()
  protobuf_lib = static_library('protobuf_parser', 'parse/libprotobuf.cc', include_directories: includes, pic: true,
    implicit_include_directories: false, dependencies: dep_protobuf, gnu_symbol_visibility: 'inlineshidden',
    cpp_args: '-std=c++23', # Debian's Meson has no option for it.
    override_options: [is_hardened ? 'optimization=1' : 'optimization=0', 'debug=false']) # Fortifying needs -O1.
  schema_protobuf_dep = declare_dependency(dependencies: dep_protobuf, link_whole: protobuf_lib)
  if not is_static
    protobuf_parser = shared_module('pyralog_protobuf', dependencies: schema_protobuf_dep,
      install: true, install_dir: get_option('libdir') / 'pyralog')
  endif
endif
protobuf_install_dir = run_command(python, '-c', 'import os, sys; print(os.path.relpath(*sys.argv[1:]))',
  get_option('prefix') / get_option('libdir') / 'pyralog', get_option('prefix') / get_option('bindir'), check: true).stdout().strip()
schema_parse_dep = declare_dependency(dependencies: [schema_codec_dep, is_static ? schema_protobuf_dep : []],
  link_with: static_library('schema_parse',
  'parse/avro_compare.c', 'parse/avro_parse.c', 'parse/check.c', 'parse/compare.c', 'parse/json_schema_compare.c',
  'parse/json_schema_parse.c', 'parse/protobuf_compare.c', 'parse/protobuf_loader.c', 'parse/protobuf_parse.c',
  c_args: '-DPROTOBUF_INSTALL_DIR="@0@"'.format(protobuf_install_dir),
  implicit_include_directories: false, dependencies: [schema_codec_dep, dep_pcre2, dependency('dl')], kwargs: cold_module))

schema_feature_lib = static_library('schema_feature', 'host/charges.c', 'host/feature.c', 'host/lookup.c', 'host/scan.c', 'host/validation.c',
  implicit_include_directories: false, dependencies: [schema_codec_dep, table_feature_dep], kwargs: module)
schema_feature_dep = declare_dependency(link_with: schema_feature_lib, dependencies: [schema_codec_dep, table_feature_dep])
