# SPDX-License-Identifier: Apache-2.0
librdkafka_deps = [engine_dep, dep_rdkafka_on_demand]
librdkafka_dep = []
if dep_rdkafka.found()
  librdkafka_dep = declare_dependency(dependencies: librdkafka_deps, link_with: static_library('librdkafka_loader', 'librdkafka.c',
    implicit_include_directories: false, dependencies: librdkafka_deps, kwargs: cold_module))
endif
