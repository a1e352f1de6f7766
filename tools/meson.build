# SPDX-License-Identifier: Apache-2.0
# The checks that the scripts in this directory run, and the tests of those scripts.
foreach name : ['abi', 'bench', 'commit_check', 'hunt', 'long', 'model', 'run', 'setup', 'suite', 'tidy']
  test('tools_' + name, python, args: [python_runner, name], depends: program_fail_always,
    protocol: 'tap', suite: [name in ['hunt', 'suite'] ? 'analysis' : 'tools', 'slow'])
endforeach

test('regressions', python, args: [files('hunt.py'), '--regressions'], depends: program_sim, protocol: 'tap',
  suite: ['sim', 'slow'])

test('manual', python, args: [python_runner, 'manual'], depends: programs, protocol: 'tap', suite: 'manual')

test('tidy', python, args: [files('tidy.py'), '--tap'], protocol: 'tap', suite: 'lint')
test('abi', python, args: [files('abi.py'), 'check'], protocol: 'tap', suite: 'lint')
test('ruff', python, args: [files('lint.py'), 'ruff'], protocol: 'tap', suite: 'lint')
# The gate leaves out the suite `analysis`, which takes minutes without its cache.
foreach check, suite : {'clang-tidy': 'lint', 'format': 'lint', 'symbols': 'lint',
  'analyzer': 'analysis', 'headers': 'analysis', 'tidy-tests': 'analysis'}
  test(check, python, args: [files('lint.py'), check], depends: [programs, pyralog_shared, pyralog_static, sql_extension],
    protocol: 'tap', suite: suite)
endforeach

# Each kind of build checks that its own instrumentation works.
if get_option('fuzz')
  test('canary', python, args: [files('canary.py'), 'fuzzer', program_canary_fuzz], protocol: 'tap', suite: 'fuzzers')
  test('libfuzzer', python, args: [files('fuzz.py'), fuzzers], protocol: 'tap', suite: 'fuzzers')
elif has_sanitizer
  test('canary', python, args: [files('canary.py'), get_option('b_sanitize'), program_canary], protocol: 'tap',
    suite: ['unit', 'threads'])
else
  test('model', python, args: [files('model.py'), '--if-changed'], depends: program_sim, protocol: 'tap', suite: 'model')
endif
if get_option('mutants')
  test('mutants', python, args: files('mutants.py'), depends: program_sim, protocol: 'tap', suite: 'mutants')
endif

test('coverage', python, args: files('coverage.py'), protocol: 'tap', suite: 'coverage', is_parallel: false)

platform_test = {'depends': programs, 'is_parallel': false}
foreach name : ['filesystems', 'foreign']
  test(name, python, args: files(name + '.py'), protocol: 'tap', suite: name, kwargs: platform_test)
endforeach
# The gate already runs both commands on Debian 12 with the optional packages.
foreach name, arguments : {'debian_12': ['--without-optional', 'bookworm'], 'debian_13': ['trixie']}
  test(name, find_program('debian.sh'), args: arguments, suite: 'debian', kwargs: platform_test)
endforeach
