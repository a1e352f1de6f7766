# SPDX-License-Identifier: Apache-2.0
# Tests of the embedded library's public API, run once per I/O backend.
embed_case_dep = declare_dependency(dependencies: [embed_dep, case_dep],
  link_with: static_library('embed_case', 'embed_case.c', dependencies: [embed_dep, fixture_dep]))
# The release build tests the real disk, so the other builds need not wait for it.
embed_scratch = has_slow_assertions ? in_memory : {}
# The default suite uses the backend that works everywhere.
backend_suites = {'posix': [], 'uring': ['slow']}
embed_tests = executable('test_embed',
  'test_append.c',
  'test_backup.c',
  'test_catalog.c',
  'test_close.c',
  'test_delete.c',
  'test_kv_threads.c',
  'test_metrics.c',
  'test_open.c',
  'test_compress.c',
  'test_reader.c',
  'test_repair.c',
  'test_scrub.c',
  'test_shards.c',
  'test_store.c',
  'test_version.c',
  dependencies: embed_case_dep)
foreach backend, suites : backend_suites
  test('embed_' + backend, embed_tests, env: embed_scratch + {'PYRALOG_TEST_BACKEND': backend}, protocol: 'tap',
    suite: ['unit', 'threads'] + suites, priority: 2)
endforeach
# These tests fork while threads are running, which ThreadSanitizer does not support, so they are not in the threads
# suite.
guest_tests = executable('test_embed_guest', 'test_full.c', 'test_host_process.c',
  dependencies: [embed_case_dep, dep_threads])
foreach backend, suites : backend_suites
  test('embed_guest_' + backend, guest_tests, env: {'PYRALOG_TEST_BACKEND': backend},
    protocol: 'tap', suite: ['unit'] + suites)
endforeach
# Slow and disk-bound, so it runs in the cluster suite rather than with the unit tests.
crowd_tests = executable('test_embed_crowd', 'test_threads.c',
  dependencies: embed_case_dep)
foreach backend, suites : backend_suites
  test('embed_crowd_' + backend, crowd_tests, env: {'PYRALOG_TEST_BACKEND': backend},
    protocol: 'tap', suite: ['cluster'] + suites)
endforeach
# Table tests. Some of them fork, so they are not in the threads suite.
kv_tests = executable('test_embed_kv', 'test_kv.c', 'test_kv_cache.c', 'test_kv_model.c',
  'test_kv_clock.c', 'test_kv_delete_range.c', 'test_kv_full.c', 'test_kv_disk.c', 'test_kv_txn.c',
  dependencies: [embed_case_dep, dep_threads])
foreach backend, suites : backend_suites
  test('embed_kv_' + backend, kv_tests, env: {'PYRALOG_TEST_BACKEND': backend},
    protocol: 'tap', suite: ['unit'] + suites)
endforeach
test('embed_kv_values', executable('test_embed_kv_values', 'test_kv_values.c',
  dependencies: [embed_case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
test('embed_kv_read_only', executable('test_embed_kv_read_only', 'test_kv_read_only.c',
  dependencies: [embed_case_dep, dep_threads]), protocol: 'tap', suite: ['unit', 'threads'])
test('embed_kv_random', executable('test_embed_kv_random', 'test_kv_random.c',
  dependencies: [embed_case_dep, dep_threads]), env: in_memory, protocol: 'tap', suite: ['unit', 'slow'])
test('embed_profile', executable('test_embed_profile', 'test_profile.c',
  dependencies: [embed_case_dep, dep_threads, dep_cjson]), protocol: 'tap', suite: ['unit', 'threads'])
