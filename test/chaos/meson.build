# SPDX-License-Identifier: Apache-2.0
# Tests of the chaos test itself: its checkers must reject bad histories, and its faults must do damage.
test('checker', python, args: [python_runner, 'checker'], protocol: 'tap', suite: 'cluster')
test('faults', python, args: [python_runner, 'faults'], protocol: 'tap', suite: 'cluster')
test('chaos', python, args: [python_runner, 'chaos'], env: in_memory, protocol: 'tap', suite: 'cluster', timeout: 300)
