/* SPDX-License-Identifier: Apache-2.0 */
#include "base/sha256.h"

#include <string.h>

#include "base/endian.h"

enum { SHA256_BLOCK_BYTES = 64, SHA256_ROUNDS = 64, SHA256_STATE_WORDS = 8 };

/* The first 32 bits of the fractional parts of the square roots of the first 8 primes. */
static const uint32_t initial_state[SHA256_STATE_WORDS] = {
    0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19};

/* The same for the cube roots of the first 64 primes. */
static const uint32_t round_constants[SHA256_ROUNDS] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2};

static uint32_t rotate_right(uint32_t word, unsigned bits)
{
    return (word >> bits) | (word << (32 - bits));
}

static void expand_block(const uint8_t *block, uint32_t *schedule)
{
    for (size_t index = 0; index < 16; index++) {
        schedule[index] = get_be32(block + (4 * index));
    }
    for (size_t index = 16; index < SHA256_ROUNDS; index++) {
        uint32_t far = schedule[index - 15];
        uint32_t near = schedule[index - 2];
        uint32_t sigma0 = rotate_right(far, 7) ^ rotate_right(far, 18) ^ (far >> 3);
        uint32_t sigma1 = rotate_right(near, 17) ^ rotate_right(near, 19) ^ (near >> 10);
        schedule[index] = schedule[index - 16] + sigma0 + schedule[index - 7] + sigma1;
    }
}

static void compress_block(uint32_t *state, const uint8_t *block)
{
    uint32_t schedule[SHA256_ROUNDS];
    uint32_t work[SHA256_STATE_WORDS]; /* The standard calls these a to h. */

    expand_block(block, schedule);
    memcpy(work, state, sizeof work);
    for (size_t index = 0; index < SHA256_ROUNDS; index++) {
        uint32_t sum0 =
            rotate_right(work[0], 2) ^ rotate_right(work[0], 13) ^ rotate_right(work[0], 22);
        uint32_t sum1 =
            rotate_right(work[4], 6) ^ rotate_right(work[4], 11) ^ rotate_right(work[4], 25);
        uint32_t majority = (work[0] & work[1]) ^ (work[0] & work[2]) ^ (work[1] & work[2]);
        uint32_t choice = (work[4] & work[5]) ^ (~work[4] & work[6]);
        uint32_t mixed = work[7] + sum1 + choice + round_constants[index] + schedule[index];

        memmove(work + 1, work, sizeof work - sizeof *work);
        work[4] += mixed;
        work[0] = mixed + sum0 + majority;
    }
    for (size_t index = 0; index < SHA256_STATE_WORDS; index++) {
        state[index] += work[index];
    }
}

uint64_t sha256_prefix64(struct bytes data)
{
    uint32_t state[SHA256_STATE_WORDS];
    uint8_t last[SHA256_BLOCK_BYTES] = {0};
    uint64_t bit_count = (uint64_t)data.count * 8;

    memcpy(state, initial_state, sizeof state);
    for (; data.count >= SHA256_BLOCK_BYTES; data = bytes_after(data, SHA256_BLOCK_BYTES)) {
        compress_block(state, data.data);
    }
    /* The padding is a set bit, zeros and the length, which may need a block of its own. */
    if (data.count > 0) {
        memcpy(last, data.data, data.count);
    }
    last[data.count] = 0x80;
    if (data.count >= sizeof last - sizeof bit_count) {
        compress_block(state, last);
        memset(last, 0, sizeof last);
    }
    put_be64(last + sizeof last - sizeof bit_count, bit_count);
    compress_block(state, last);
    return (uint64_t)state[0] << 32 | state[1];
}
