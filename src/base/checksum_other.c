/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRC32C on CPUs other than x86-64 and 64-bit Arm: every variant uses the lookup tables.
 */
#include "base/checksum.h"

bool checksum_has_instruction(void)
{
    return false;
}

uint32_t checksum_crc32c_serial(uint32_t seed_crc, struct bytes data)
{
    return checksum_crc32c_table(seed_crc, data);
}

uint32_t checksum_crc32c_isal(uint32_t seed_crc, struct bytes data)
{
    return checksum_crc32c_table(seed_crc, data);
}
