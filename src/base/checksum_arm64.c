/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hardware CRC32C for 64-bit Arm. The instructions are optional in Armv8.0, and required after it.
 */
#include <arm_acle.h>
#include <sys/auxv.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"

bool checksum_has_instruction(void)
{
    return (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0;
}

__attribute__((target("+crc"))) uint32_t checksum_crc32c_serial(uint32_t seed_crc,
                                                                struct bytes data)
{
    ASSERT(data.data || data.count == 0);

    const uint8_t *at = data.data;
    size_t rest = data.count;
    uint32_t crc = ~seed_crc;
    for (; rest >= sizeof(uint64_t); rest -= sizeof(uint64_t), at += sizeof(uint64_t)) {
        crc = __crc32cd(crc, get_le64(at));
    }
    for (; rest > 0; rest--, at++) {
        crc = __crc32cb(crc, *at);
    }
    return ~crc;
}

/* ISA-L picks its code by the model of the CPU, so an emulator cannot test what users would run. */
uint32_t checksum_crc32c_isal(uint32_t seed_crc, struct bytes data)
{
    return checksum_crc32c_serial(seed_crc, data);
}
