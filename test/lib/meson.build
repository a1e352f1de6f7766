# SPDX-License-Identifier: Apache-2.0
# For a library of fixtures that several test programs share.
fixture_dep = declare_dependency(include_directories: [includes, include_directories('..')], dependencies: dep_cmocka)

# Test cases spend their time in the code that they call, so optimizing them takes longer than it saves.
unoptimized_dep = declare_dependency(dependencies: fixture_dep,
  compile_args: ['-O0', '-U_FORTIFY_SOURCE'] + cc.get_supported_arguments('-Wframe-larger-than=262144'))

fast_linker = meson.is_cross_build() ? [] : cc.get_supported_link_arguments('-fuse-ld=mold')

# For a test program. One whose own loops are hot, or that measures itself, uses optimized_case_dep.
case_lib = static_library('case', 'case.c', dependencies: fixture_dep)
optimized_case_dep = declare_dependency(link_whole: case_lib, dependencies: fixture_dep, link_args: fast_linker)
case_dep = declare_dependency(dependencies: [optimized_case_dep, unoptimized_dep])

slow_resolver_dep = declare_dependency(dependencies: cc.find_library('dl', required: false),
  link_whole: static_library('slow_resolver', 'slow_resolver.c', dependencies: fixture_dep))

# A test that does not need a real disk keeps its files in memory if possible (test/harness/wrapper.py).
in_memory = {'PYRALOG_SCRATCH': 'memory'}

# Tests on the simulated disk spend a fifth of their time in glibc's malloc.
fast_malloc = {}
if not has_sanitizer and not meson.is_cross_build() and cc.has_link_argument('-l:libtcmalloc_minimal.so.4')
  fast_malloc = {'LD_PRELOAD': 'libtcmalloc_minimal.so.4'}
endif
fault_test = {'protocol': 'tap', 'suite': 'fault', 'env': fast_malloc}
sim_test = {'protocol': 'tap', 'suite': 'sim', 'env': fast_malloc}

# Programs that must fail. The tests in tools/ check that the runner and the sanitizers detect that.
program_fail_always = executable('fail_always', 'fail_always.c', dependencies: case_dep)
program_canary = executable('canary', 'canary.c', dependencies: dep_threads)
