# SPDX-License-Identifier: Apache-2.0
# Checks that this build can open, verify and append to data directories written by earlier builds.
test('compat', executable('test_compat', 'test_compat.c',
  c_args: ['-DCOMPAT_DIR="' + meson.current_source_dir() + '"'],
  dependencies: [embed_dep, case_dep]), protocol: 'tap', suite: 'fault')
