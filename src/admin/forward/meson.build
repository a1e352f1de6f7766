# SPDX-License-Identifier: Apache-2.0
forward_deps = [engine_dep, schema_remote_dep, librdkafka_dep]
forward_window_dep = declare_dependency(dependencies: base_dep, link_with: static_library('forward_window', 'window.c',
  implicit_include_directories: false, dependencies: base_dep, kwargs: cold_module))
forward_dep = []
if dep_rdkafka.found()
  forward_dep = declare_dependency(dependencies: [forward_deps, forward_window_dep], link_with: static_library('forward',
    'center.c',
    'forwarder.c',
    'positions.c',
    'schemas.c',
    'site.c',
    'transaction.c',
    'trial.c',
    'turn.c',
    implicit_include_directories: false, dependencies: forward_deps, kwargs: cold_module))
endif
