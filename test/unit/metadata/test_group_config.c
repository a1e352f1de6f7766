/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of group settings (metadata/group_config.c).
 */
#include <stdio.h>

#include "io/budget.h"
#include "lib/case.h"
#include "metadata/group_config.h"
#include "metadata/view_publisher.h"
#include "metadata_case.h"

#define RESET "share.auto.offset.reset"
#define LOCK  "share.record.lock.duration.ms"

enum { ACCOUNT = 0xabc };

static const struct cluster_config unset;

/* Set @name, or unset it if @value is NULL. If @name is NULL, unset everything. */
static enum pyr_err set(struct fixture *cluster,
                        const char *group,
                        const char *name,
                        const char *value)
{
    const struct controller_ctx ctx = fixture_controller_ctx(cluster);
    const struct wire_config_change change = topic_config_pair(name ? name : "", value);
    const struct group_alteration alteration = {
        .group = bytes_of_text(group),
        .changes = {&change, name != nullptr, !name},
        .requester = {ACCOUNT, {"ann"}},
        .config = group_config_resolve((struct bytes){0}, &unset, &unset)};
    const struct request_id id = {0};
    struct controller_result result;

    TRY(group_config_alter(&ctx, &id, &alteration, &result, nullptr));
    CHECK(fixture_commit(cluster, &result));
    return PYR_OK;
}

static struct group_config get(const struct fixture *cluster, const char *group)
{
    return group_config_resolve(
        metadata_image_group_config(cluster->meta, bytes_of_text(group)).overrides, &unset, &unset);
}

TEST(group_config, changes_affect_one_setting_of_one_group)
{
    struct fixture *cluster = fixture_create(1, 1, 0);

    CHECK_INT(set(cluster, "g", LOCK, "2000"), PYR_OK);
    CHECK_INT(set(cluster, "g", GROUP_CONFIG_DEAD_LETTER_TOPIC, "failed"), PYR_OK);
    CHECK_INT(set(cluster, "g", "consumer.session.timeout.ms", "3000"), PYR_OK);
    CHECK_INT(set(cluster, "g", LOCK, "999"), PYR_ERR_INVALID);
    CHECK_INT(set(cluster, "g", "share.session.timeout.ms", "1800001"), PYR_ERR_INVALID);
    CHECK_INT(set(cluster, "g", GROUP_CONFIG_DEAD_LETTER_TOPIC, "__offsets"), PYR_ERR_INVALID);
    CHECK_INT(set(cluster, "g", "unknown", "1"), PYR_ERR_INVALID);
    fixture_compact(cluster);
    CHECK_INT(get(cluster, "g").lock_ms, 2000);
    CHECK_INT(get(cluster, "g").consumer_heartbeat_ms, 1500);
    CHECK_INT(get(cluster, "g2").lock_ms, 30000);
    CHECK_INT(set(cluster, "g", LOCK, nullptr), PYR_OK);
    CHECK_INT(get(cluster, "g").lock_ms, 30000);
    CHECK_TEXT(get(cluster, "g").dead_letter_topic, "failed");
    CHECK_INT(set(cluster, "g", nullptr, nullptr), PYR_OK);
    CHECK_INT(metadata_image_counts(cluster->meta).group_configs, 0);
    fixture_destroy(cluster);
}

TEST(group_config, bounds_refuse_new_values_and_limit_stored_ones)
{
    struct fixture *cluster = fixture_create(1, 1, 0);
    struct cluster_config narrowed = {0};

    CHECK_INT(set(cluster, "g", "share.session.timeout.ms", "999"), PYR_ERR_INVALID);
    CHECK_INT(set(cluster, "g", "share.session.timeout.ms", "9000"), PYR_OK);
    narrowed.is_set[CLUSTER_CONFIG_SHARE_SESSION_MS_MIN] = true;
    narrowed.numbers[CLUSTER_CONFIG_SHARE_SESSION_MS_MIN] = 10000;
    const struct bytes overrides =
        metadata_image_group_config(cluster->meta, bytes_of_text("g")).overrides;
    CHECK_INT(group_config_resolve(overrides, &narrowed, &unset).share_session_ms, 10000);
    fixture_destroy(cluster);
}

/* Publish a view of @cluster, check that it has the settings of the image, and return it. */
static const struct metadata_view *publish(struct fixture *cluster, struct view_publisher *views)
{
    const struct view_source source = {.io = cluster->io, .meta = cluster->meta};
    uint32_t count = 0;

    CHECK(view_publish(views, &source, &(struct view_status){0}, true));
    metadata_image_forget_changed_groups(cluster->meta);
    const struct metadata_view *view = view_newest(views);
    CHECK_INT(view->group_config_count, metadata_image_counts(cluster->meta).group_configs);
    for (struct cluster_group_config one = {0};
         metadata_image_next_group_config(cluster->meta, &one); count++) {
        CHECK(bytes_equal(view->group_configs[count]->group, one.group));
        CHECK(bytes_equal(view->group_configs[count]->overrides, one.overrides));
    }
    return view;
}

TEST(group_config, a_view_copies_only_the_settings_that_have_changed)
{
    static struct view_publisher views;
    struct fixture *cluster = fixture_create(1, 1, 0);
    struct prng prng = prng_of(case_seed(1), 0);

    CHECK_INT(set(cluster, "g5-unchanged", LOCK, "2000"), PYR_OK);
    const struct bytes first = publish(cluster, &views)->group_configs[0]->overrides;
    for (int round = 0; round < 200; round++) {
        static const char *const values[] = {nullptr, "3000", "4000"};
        const char group[] = {'g', (char)('0' + prng_below(&prng, 10)), '\0'};
        CHECK_INT(set(cluster, group, LOCK, values[prng_below(&prng, 3)]), PYR_OK);
        if (prng_chance(&prng, 1, 3)) {
            const struct metadata_view *view = publish(cluster, &views);
            CHECK(view_group_config(view, bytes_of_text("g5-unchanged")).overrides.data ==
                  first.data);
        }
    }
    view_publisher_deinit(&views, cluster->io);
    fixture_destroy(cluster);
}

TEST(group_config, every_default_is_a_valid_value)
{
    struct fixture *cluster = fixture_create(1, 1, 0);
    const struct group_config before = get(cluster, "g");

    for (uint32_t key = 0; key < GROUP_CONFIG_COUNT; key++) {
        const struct group_setting setting = group_config_describe(&before, (struct bytes){0}, key);
        CHECK_INT(set(cluster, "g", setting.name, setting.value.text), PYR_OK);
    }
    const struct group_config after = get(cluster, "g");
    CHECK_BYTES(&after, &before, offsetof(struct group_config, dead_letter_topic) + 1);
    fixture_destroy(cluster);
}

TEST(group_config, durations_follow_iso_8601)
{
    static const char *const invalid[] = {"",
                                          "P",
                                          "PT",
                                          "P1H",
                                          "P1M",
                                          "PT1D",
                                          "P1DT",
                                          "PT-1S",
                                          "PT1S1M",
                                          "PTS",
                                          "PT1.2.3S",
                                          "1H",
                                          "P99999999999999999999D"};
    struct fixture *cluster = fixture_create(1, 1, 0);
    char text[64];

    CHECK_INT(set(cluster, "g", RESET, "by_duration:P1DT2H3M4.5S"), PYR_OK);
    CHECK_INT(get(cluster, "g").reset_ms, 93784500);
    CHECK_INT(set(cluster, "g", RESET, "by_duration:p2d"), PYR_OK);
    CHECK_INT(get(cluster, "g").reset_ms, 172800000);
    CHECK_INT(set(cluster, "g", RESET, "earliest"), PYR_OK);
    CHECK(get(cluster, "g").reset_ms == SHARE_RESET_EARLIEST);
    for (size_t index = 0; index < COUNT_OF(invalid); index++) {
        (void)snprintf(text, sizeof text, "by_duration:%s", invalid[index]);
        CHECK_INT(set(cluster, "g", RESET, text), PYR_ERR_INVALID);
    }
    fixture_destroy(cluster);
}

TEST(group_config, a_full_account_can_only_change_and_unset)
{
    struct fixture *cluster = fixture_create(1, 1, 0);
    struct io *io = metadata_image_io(cluster->meta);

    budget_configure(io, (struct budget_options){64 * MIB, .is_exact = true});
    CHECK_INT(set(cluster, "old", LOCK, "1000"), PYR_OK);
    CHECK_INT(metadata_image_group_config(cluster->meta, bytes_of_text("old")).owner.account,
              ACCOUNT);
    CHECK_TEXT(budget_account_name(io, ACCOUNT).text, "ann");
    budget_charge(io, ACCOUNT, MEMORY_GROUPS, 17 * MIB);
    CHECK_INT(set(cluster, "new", LOCK, "1000"), PYR_ERR_TOO_LARGE);
    CHECK_INT(set(cluster, "old", RESET, "earliest"), PYR_ERR_TOO_LARGE);
    CHECK_INT(set(cluster, "old", LOCK, "2000"), PYR_OK);
    CHECK(budget_read(io).uses[MEMORY_SETTINGS] > 0);
    CHECK_INT(set(cluster, "old", LOCK, nullptr), PYR_OK);
    budget_charge(io, ACCOUNT, MEMORY_GROUPS, -17 * (int64_t)MIB);
    CHECK_INT(budget_read_accounts(io, &(struct budget_account){0}, 1), 0);
    CHECK_INT(set(cluster, "new", LOCK, "1000"), PYR_OK);
    fixture_destroy(cluster);
}
