# SPDX-License-Identifier: Apache-2.0
# The extension module that setup.py generates from the C headers.
from typing import Any

ffi: Any
lib: Any
