// SPDX-License-Identifier: Apache-2.0
// A C++11 program that names the library's types without `struct`. It reads the table of in_c.c.
//
//     in_cpp DIRECTORY
#include <pyralog.h>

#include <iostream>
#include <memory>
#include <stdexcept>
#include <string>

namespace {

pyr_error error;

void check(pyr_err err)
{
    if (err != PYR_OK) {
        throw std::runtime_error(error.message);
    }
}

std::string get(pyr_kv *kv, const std::string &key)
{
    pyr_kv_reader *opened = nullptr;
    check(pyr_kv_reader_open(kv, &opened, &error));
    const std::unique_ptr<pyr_kv_reader, void (*)(pyr_kv_reader *)> reader(opened,
                                                                           pyr_kv_reader_close);
    pyr_kv_entry entry{};
    check(pyr_kv_get(reader.get(), key.data(), key.size(), &entry, &error));
    return {static_cast<const char *>(entry.value), entry.value_bytes};
}

} // namespace

int main(int, char **argv)
{
    pyr_store *store = nullptr;
    pyr_kv *kv = nullptr;
    pyr_kv_options options{};
    options.must_exist = true;
    check(pyr_store_open(argv[1], nullptr, &store, &error));
    check(pyr_kv_open(store, "users", &options, &kv, &error));

    pyr_kv_change change{};
    change.key = "bob";
    change.key_bytes = 3;
    check(pyr_kv_write(kv, &change, 1, nullptr, &error));
    pyr_kv_stats stats{};
    check(pyr_kv_stat(kv, 0, &stats, &error));
    std::cout << get(kv, "ada") << ", " << stats.keys << " keys\n";

    check(pyr_kv_close(kv, &error));
    check(pyr_store_close(store, &error));
}
