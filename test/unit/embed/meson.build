# SPDX-License-Identifier: Apache-2.0
# The embedded log through its public calls, once per backend of the real world.
embed_tests = executable('test_embed',
  'embed_case.c',
  'test_append.c',
  'test_delete.c',
  'test_kv_threads.c',
  'test_open.c',
  'test_compress.c',
  'test_reader.c',
  'test_scrub.c',
  'test_shards.c',
  'test_store.c',
  'test_version.c',
  dependencies: [embed_dep, case_dep])
foreach backend : ['posix', 'uring']
  test('embed_' + backend, embed_tests, env: {'PYRALOG_TEST_BACKEND': backend}, protocol: 'tap',
    suite: ['unit', 'threads'], timeout: 120)
endforeach
# It forks with threads about, which the thread sanitizer does not like: not in suite threads.
guest_tests = executable('test_embed_guest', 'embed_case.c', 'test_full.c', 'test_host_process.c',
  dependencies: [embed_dep, case_dep, dep_threads])
foreach backend : ['posix', 'uring']
  test('embed_guest_' + backend, guest_tests, env: {'PYRALOG_TEST_BACKEND': backend},
    protocol: 'tap', suite: 'unit', timeout: 120)
endforeach
# Most of it is the disk's time: beside the processes of suite cluster, not in the inner loop.
crowd_tests = executable('test_embed_crowd', 'embed_case.c', 'test_threads.c',
  dependencies: [embed_dep, case_dep])
foreach backend : ['posix', 'uring']
  test('embed_crowd_' + backend, crowd_tests, env: {'PYRALOG_TEST_BACKEND': backend},
    protocol: 'tap', suite: 'cluster', timeout: 120)
endforeach
# Tables, the killed ones among them: beside the guests, since they fork.
kv_tests = executable('test_embed_kv', 'embed_case.c', 'test_kv.c', 'test_kv_cache.c', 'test_kv_model.c',
  'test_kv_txn.c',
  dependencies: [embed_dep, case_dep, dep_threads])
foreach backend : ['posix', 'uring']
  test('embed_kv_' + backend, kv_tests, env: {'PYRALOG_TEST_BACKEND': backend},
    protocol: 'tap', suite: 'unit', timeout: 120)
endforeach
