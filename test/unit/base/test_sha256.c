/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests SHA-256 against the standard's example and Python's hashlib.
 */
#include "base/sha256.h"
#include "lib/case.h"

TEST(sha256, matches_the_reference_at_every_length)
{
    uint8_t data[256] = {0};
    uint64_t sum = 0;

    CHECK(sha256_prefix64(bytes_of_text("abc")) == UINT64_C(0xba7816bf8f01cfea));
    for (size_t count = 0; count < sizeof data; count++) {
        sum += sha256_prefix64((struct bytes){data, count});
        data[count] = (uint8_t)count;
    }
    CHECK(sum == UINT64_C(0xb594f6cc64f6fa6a));
}
