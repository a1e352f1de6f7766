# SPDX-License-Identifier: Apache-2.0
# The top-level meson.build has already added lib/, history/ and sim/, which must precede src/cli.
subdir('harness')
subdir('fault')
subdir('unit')
subdir('compat')
subdir('fuzz')
subdir('weak_user')
subdir('cli')
subdir('cluster')
subdir('chaos')
subdir('install')
subdir('guest')
subdir('interop')

test_env = {
  'PYRALOG_BUILD': meson.project_build_root(),
  'PYRALOG_PROGRAMS': meson.project_build_root() / 'src' / 'cli',
  'PYRALOG_SOURCE': meson.project_source_root(),
  # Without this cache, each Python test would spend half a second on compiling the standard library.
  'PYTHONDONTWRITEBYTECODE': '',
  'PYTHONPYCACHEPREFIX': meson.project_build_root() / 'cache' / 'python',
  # Nothing may differ between two runs. Meson would choose a random MALLOC_PERTURB_.
  'PYTHONHASHSEED': '0',
  'MALLOC_PERTURB_': '0',
  # The options from malloc_context_size on save time: shorter allocation stacks in reports, and fewer page faults.
  'ASAN_OPTIONS': 'detect_stack_use_after_return=1:strict_string_checks=1:malloc_context_size=5:' +
    'clear_shadow_mmap_threshold=16777216:allocator_release_to_os_interval_ms=-1:max_uar_stack_size_log=16',
  'UBSAN_OPTIONS': 'print_stacktrace=1',
  # Some tests fork and then start threads in the child. The path is quoted because of spaces.
  'TSAN_OPTIONS': 'second_deadlock_stack=1:die_after_fork=0:suppressions="@0@/lib/tsan.supp"'.format(meson.current_source_dir()),
}

# These suites need more packages than those of `tools/setup.sh test`, or the whole machine. They run only if --suite names them.
optional_suites = ['lint', 'analysis', 'web', 'model', 'clients', 'margins', 'soak', 'mutants', 'coverage', 'fuzzers', 'debian',
  'filesystems', 'foreign', 'clocks', 'upgrade', 'manual', 'guest', 'interop']

# The setups, for `meson test --setup=NAME`. A `short` run leaves out the slow cases. The percentage scales the iterations of
# randomized and exhaustive tests. Time limits only catch hangs: the shortest is ten minutes.
#
#              length   percent  time limit, as a multiple of 30 s
setups = {
  'default':  ['short', '5',     20],
  'sampled':  ['full',  '10',    120],
  'full':     ['full',  '100',   120],
  'emulated': ['short', '1',     200],
}
wrapper = [python.full_path(), '-IS', meson.current_source_dir() / 'harness' / 'wrapper.py']
foreach name, row : setups
  add_test_setup(name, is_default: name == 'default', exe_wrapper: wrapper,
    env: test_env + {'PYRALOG_TEST_LENGTH': row[0], 'PYRALOG_TEST_PERCENT': row[1]}, timeout_multiplier: row[2],
    exclude_suites: optional_suites + (row[0] == 'short' ? ['slow'] : []))
endforeach

# For meson's --gdb and --wrapper, which cannot be combined with our wrapper.
add_test_setup('debug', env: test_env + {'PYRALOG_TEST_PERCENT': '10'}, timeout_multiplier: 0, exclude_suites: optional_suites)
