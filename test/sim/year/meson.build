# SPDX-License-Identifier: Apache-2.0
# health.c replaces these functions.
year_link_args = []
foreach name : ['client_call_release', 'client_call_sync_all', 'client_deadline_ns', 'client_get_metadata', 'client_io',
    'client_refusal_of', 'client_request_timeout_ms', 'client_topic_open', 'client_wait_ms', 'clock_nanosleep']
  year_link_args += '-Wl,--wrap=' + name
endforeach

test('year', executable('test_year', 'expiry.c', 'growth.c', 'health.c', 'requests.c', 'test_year.c', 'workload.c',
  implicit_include_directories: false, link_args: year_link_args, dependencies: [admin_dep, cluster_clients_dep, case_dep]),
  kwargs: sim_test + {'suite': 'scale'})
