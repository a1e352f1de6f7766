# SPDX-License-Identifier: Apache-2.0
# The packages in emulated Debian machines. Each program builds the packages and installs the guests that it needs.
# Meson builds every target for tests that depend on none, so these name a small one.
foreach name : ['guest_kernels', 'guest_systemd', 'guest_docker', 'guest_kubernetes']
  test(name, python, args: [python_runner, name], depends: program_fail_always,
    protocol: 'tap', suite: 'guest', is_parallel: false, timeout: 120)
endforeach

# This one runs the host's build, whose memory a sanitizer would multiply.
if not has_sanitizer
  test('guest_memory', python, args: [python_runner, 'guest_memory'], depends: programs + [weak_user_program],
    protocol: 'tap', suite: 'guest', is_parallel: false, timeout: 120)
endif
