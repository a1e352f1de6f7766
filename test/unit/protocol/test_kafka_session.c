/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests protocol/kafka/session.c, protocol/kafka/call.c, protocol/kafka/handshake.c and
 * protocol/kafka/errors.c. The test plays the host, the service and most handlers, so that it
 * decides when an operation completes and when a response is sent.
 */
#include <stdio.h>

#include "base/endian.h"
#include "base/time_units.h"
#include "generate.h"
#include "io/testing.h"
#include "lib/case.h"
#include "node/service/admin_ops.h"
#include "node/shard/metadata_view.h"
#include "protocol/kafka/admin.h"
#include "protocol/kafka/fetch_session.h"
#include "protocol/protocol_limits.h"
#include "sim/io/io.h"

enum { CALLS_MAX = 16, TEXT_BYTES = 512, POLL_MS = 5, MEMORY_BYTES = 128 << 20 };

static struct world {
    struct sim_disk *disk;
    struct sim *sim;
    struct io_loop *loop;
    struct io *client_io; /* The test's own allocations do not fail. */
    struct region region;
    struct protocol_session *session;
    kafka_step_fn *handler;

    struct kafka_header headers[CALLS_MAX];
    int request_count;
    int frames_held;
    struct op *ops[CALLS_MAX];
    int op_count;
    bool is_canceled[CALLS_MAX];
    int released_count;
    int callback_count;
    int interrupted_count;
    struct response *responses[CALLS_MAX];
    int response_count;
    int64_t charged_bytes;
    int64_t other_bytes; /* The memory that the rest of the node takes. */
    char reason[TEXT_BYTES];
    bool is_closed;
} world;

/* -- The service and the host -- */

struct io_loop *broker_loop(const struct broker_shard *)
{
    return world.loop;
}

const struct broker_node *broker_node_of(const struct broker_shard *)
{
    return nullptr;
}

uint32_t broker_index(const struct broker_shard *)
{
    return 0;
}

void kafka_note_arrival(struct kafka_call *)
{
}

void kafka_list_features(struct kafka_call *)
{
}

/* The handlers of this test do not use the metadata. */
const struct metadata_view *service_metadata(struct broker_shard *)
{
    abort();
}

void session_init(struct session *session, struct broker_shard *broker, const char *address)
{
    *session = (struct session){.broker = broker, .address = address};
}

/* Authentication is off, and there are no quotas. */
void session_deinit(struct session *)
{
}

bool session_is_logged_in(const struct session *session)
{
    return session != nullptr;
}

enum pyr_err status_error(enum status status)
{
    return status == STATUS_OK ? PYR_OK : PYR_ERR_INVALID;
}

void session_refuse(const struct session *session)
{
    CHECK(!session);
}

void session_set_client_id(struct session *, struct bytes)
{
}

bool session_has_quota(const struct session *, enum quota_type)
{
    return false;
}

bool session_admit_connection(struct session *)
{
    return true;
}

void session_charge(struct session *, enum quota_type, uint64_t)
{
}

bool session_take_turn(struct session *session, enum quota_type type, uint32_t bytes, uint32_t)
{
    session_charge(session, type, bytes);
    return true;
}

uint32_t session_throttle_ms(const struct session *session)
{
    return (uint32_t)session->resume_ns;
}

const char *const *session_mechanisms(const struct session *)
{
    static const char *const none[] = {nullptr};
    return none;
}

void service_submit(struct session *, struct op *op)
{
    world.ops[world.op_count++] = op;
}

void service_adopt(struct op *)
{
    ASSERT(false); /* No handler of this test has watches. */
}

void service_cancel(struct op *op)
{
    for (int index = 0; index < world.op_count; index++) {
        world.is_canceled[index] |= world.ops[index] == op;
    }
}

void service_release(struct op *)
{
    world.released_count++;
}

size_t service_result_bytes(struct op *op)
{
    return op->results.bytes;
}

struct bytes session_host(const struct session *session)
{
    return bytes_of_text(session->address);
}

struct bytes session_account_name(const struct session *session)
{
    return session_host(session);
}

uint64_t session_account(const struct session *session)
{
    return account_of_host(session_host(session));
}

static void on_send(void *, struct response *response)
{
    CHECK_TEXT(world.reason, "");
    world.responses[world.response_count++] = response;
}

static void on_frame_release(void *, const struct broker_frame *frame)
{
    memset(frame->handle, 0xEE, frame->bytes.count);
    world.frames_held--;
}

static void on_disconnect(void *, const char *reason)
{
    CHECK_TEXT(world.reason, "");
    (void)snprintf(world.reason, sizeof world.reason, "%s", reason);
}

static void on_closed(void *)
{
    CHECK(!world.is_closed);
    world.is_closed = true;
}

static void on_charge(void *, int64_t bytes)
{
    world.charged_bytes += bytes;
}

/* -- Handlers -- */

/* The definitions in handshake.c replace theirs. */
#define API(key, Name, name, first, last, flexible, unused)                 \
    __attribute__((weak)) void kafka_handle_##name(struct kafka_call *call) \
    {                                                                       \
        world.handler(call);                                                \
    }
#include "protocol/kafka/apis.def"

void share_closers_run(const struct share_closers *)
{
}

void fetch_session_close(struct kafka_session *connection)
{
    CHECK(!connection->fetch_session);
}

void fetch_session_evict(struct kafka_session *connection)
{
    CHECK(!connection->fetch_session);
}

static int16_t key_of(struct kafka_call *call)
{
    return call_state_of(call)->header.key;
}

static void on_done(struct kafka_call *call, struct op *op, void *ctx)
{
    CHECK(ctx == call);
    world.callback_count++;
    if (op->status == STATUS_NO_MEMORY) {
        KAFKA_NEW(call, char, MEMORY_BYTES / 4);
        fail();
    } else if (op->status != STATUS_OK) {
        kafka_disconnect(call, "the write\nfailed");
    }
}

static void submit_one(struct kafka_call *call)
{
    call->is_interruptible = key_of(call) == KAFKA_API_Fetch;
    call->has_no_response = key_of(call) == KAFKA_API_Produce && call->request.produce.acks == 0;
    kafka_submit(call, KAFKA_NEW(call, struct op, 1), on_done, call);
}

static void submit_two_then_one(struct kafka_call *call)
{
    submit_one(call);
    submit_one(call);
    kafka_then(call, submit_one);
}

static void poll_for_a_second(struct kafka_call *call)
{
    world.callback_count++;
    if (kafka_remaining_ms(call, 1000) > 0) {
        kafka_sleep(call, POLL_MS, poll_for_a_second);
    }
}

static void respond_at_length(struct kafka_call *call)
{
    KAFKA_ROWS(call, &call->response.metadata, brokers, KAFKA_UNSENT_BYTES_MAX / 4);
}

static void respond_in_turn(struct kafka_call *call)
{
    kafka_run_large(call, respond_at_length);
}

static void count_interrupted(struct kafka_call *call)
{
    world.interrupted_count += call->is_interrupted;
    submit_one(call);
}

/* -- The client -- */

static const union kafka_request empty_request;

static void begin(kafka_step_fn *handler)
{
    static const struct protocol_host host = {on_send, on_frame_release, on_disconnect, on_closed,
                                              on_charge};
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    world = (struct world){.disk = sim_disk_create(), .handler = handler};
    world.sim = sim_create(&(struct sim_options){.disk = world.disk});
    budget_configure(sim_io(world.sim), (struct budget_options){MEMORY_BYTES, .is_exact = true});
    CHECK_INT(
        io_loop_create(sim_io(world.sim), &(struct io_loop_options){.ops_max = 1}, &world.loop), 0);
    CHECK_INT(io_create(&options, &world.client_io, nullptr), PYR_OK);
    world.region = (struct region){.io = world.client_io, .bytes_max = SIZE_MAX};
    world.session = protocol_kafka.open(nullptr, &host, nullptr, "client:1");
}

/* Close the connection, and check that nothing is left. */
static void end(void)
{
    if (world.session) {
        protocol_kafka.close(world.session);
    }
    for (int index = 0; index < world.op_count; index++) {
        if (world.ops[index]) {
            CHECK(!world.is_closed);
            world.ops[index]->done(world.ops[index]);
        }
    }
    for (int index = 0; index < world.response_count; index++) {
        if (world.responses[index]) {
            CHECK(!world.is_closed);
            world.responses[index]->release(world.responses[index]);
        }
    }
    CHECK(world.is_closed);
    CHECK_INT(world.frames_held, 0);
    CHECK_INT(world.charged_bytes, 0);
    CHECK_INT(world.released_count, world.op_count);
    CHECK(io_loop_timer_ns(world.loop) == IO_TIME_NEVER);
    region_clear(&world.region);
    io_destroy(world.client_io);
    io_loop_destroy(world.loop);
    sim_destroy(world.sim);
    sim_disk_destroy(world.disk);
}

/* Return a request that is not sent yet, so that a test can damage it. */
static struct bytes_mut encode(int16_t key, int16_t version, union kafka_request request)
{
    struct kafka_header *header = &world.headers[world.request_count];
    *header = (struct kafka_header){key, version, world.request_count++, bytes_of_text("app")};
    struct kafka_frame frame = {0};
    CHECK_INT(kafka_encode_request(header, &request, &world.region, &frame, nullptr), PYR_OK);
    return (struct bytes_mut){bytes_unconst(kafka_join(&frame, &world.region).data), frame.bytes};
}

static void deliver(struct bytes_mut frame)
{
    world.frames_held++;
    protocol_kafka.receive(world.session,
                           &(struct broker_frame){{frame.data, frame.count}, frame.data});
}

static void ask(int16_t key)
{
    deliver(encode(key, kafka_api_of(key)->version_last, empty_request));
}

static void produce(int16_t acks)
{
    deliver(encode(KAFKA_API_Produce, 9, (union kafka_request){.produce.acks = acks}));
}

static struct bytes_mut api_versions(const char *software)
{
    const union kafka_request request = {
        .api_versions = {.client_software_name = bytes_of_text(software),
                         .client_software_version = bytes_of_text("1.7.1")}};
    return encode(KAFKA_API_ApiVersions, 3, request);
}

static void complete(int index, enum status status)
{
    struct op *op = world.ops[index];
    world.ops[index] = nullptr;
    op->status = status;
    op->done(op);
}

/* Decode response @index, which must belong to request @number (KAF-1), and release it. */
static union kafka_response take_response(int index, int number)
{
    CHECK(index < world.response_count);
    struct response *sent = world.responses[index];
    const struct kafka_frame frame = {sent->pieces, sent->piece_count, sent->bytes};
    union kafka_response response;
    CHECK_INT(kafka_decode_response(kafka_join(&frame, &world.region), &world.headers[number],
                                    &world.region, &response, nullptr),
              PYR_OK);
    world.responses[index] = nullptr;
    sent->release(sent);
    return response;
}

static void run_timers(void)
{
    while (io_loop_timer_ns(world.loop) != IO_TIME_NEVER) {
        sim_set_now(world.sim, io_loop_timer_ns(world.loop));
        io_loop_dispatch(world.loop);
    }
}

/* -- Order -- */

/* KAF-2. */
TEST(kafka_session, pipelines_only_produce_and_responds_in_order)
{
    begin(submit_one);
    produce(-1);
    produce(0);
    produce(1);
    ask(KAFKA_API_ListOffsets);
    produce(1);
    CHECK_INT(world.op_count, 3);

    complete(2, STATUS_OK);
    complete(1, STATUS_OK);
    CHECK_INT(world.response_count, 0);
    complete(0, STATUS_OK);
    CHECK_INT(world.response_count, 2);
    CHECK_INT(world.op_count, 4);
    complete(3, STATUS_OK);

    CHECK_INT(world.op_count, 5);
    CHECK_INT(world.released_count, 1); /* The others wait until their responses are sent. */
    take_response(0, 0);
    take_response(1, 2);
    take_response(2, 3);
    end();
}

TEST(kafka_session, runs_a_step_after_all_operations_and_keeps_the_next_produce_behind_it)
{
    begin(submit_two_then_one);
    produce(1);
    produce(1);

    complete(1, STATUS_OK);
    CHECK_INT(world.op_count, 2);
    complete(0, STATUS_OK);
    CHECK_INT(world.op_count, 5);
    CHECK_INT(world.response_count, 0);
    complete(2, STATUS_OK);

    take_response(0, 0);
    end();
}

TEST(kafka_session, interrupts_a_fetch_for_any_request_but_another_fetch)
{
    begin(submit_one);
    ask(KAFKA_API_Fetch);
    ask(KAFKA_API_Fetch);
    ask(KAFKA_API_ListOffsets);
    ask(KAFKA_API_Fetch);
    CHECK(!world.is_canceled[0]);

    complete(0, STATUS_OK);
    CHECK(world.is_canceled[1]);
    complete(1, STATUS_OK);

    CHECK(!world.is_canceled[2]);
    take_response(1, 1);
    end();
}

TEST(kafka_session, polls_until_the_timeout_or_the_end_of_the_connection)
{
    begin(poll_for_a_second);
    uint64_t start_ns = sim_now_ns(world.sim);
    ask(KAFKA_API_ListOffsets);

    run_timers();

    CHECK_INT(sim_now_ns(world.sim) - start_ns, NS_PER_S);
    CHECK_INT(world.callback_count, 1000 / POLL_MS + 1);
    take_response(0, 0);
    ask(KAFKA_API_ListOffsets);
    end();
}

TEST(kafka_session, starts_no_call_while_a_large_response_is_unsent)
{
    begin(respond_at_length);
    ask(KAFKA_API_Metadata);
    ask(KAFKA_API_Metadata);
    run_timers();
    CHECK_INT(world.response_count, 1);

    take_response(0, 0);
    run_timers();

    take_response(1, 1);
    end();
}

/* -- Memory -- */

enum { RESERVE_ONLY = MEMORY_BYTES / 8 * 7, NO_RESERVE = MEMORY_BYTES / 16 * 15 };

static void take_other_memory(int64_t bytes)
{
    budget_count_external(sim_io(world.sim), MEMORY_EXTERNAL_OVERHEAD, bytes - world.other_bytes);
    world.other_bytes = bytes;
}

static void run_next_timer(void)
{
    CHECK(io_loop_timer_ns(world.loop) != IO_TIME_NEVER);
    sim_set_now(world.sim, io_loop_timer_ns(world.loop));
    io_loop_dispatch(world.loop);
}

TEST(kafka_session, pauses_large_requests_first_when_memory_runs_short)
{
    static struct bytes names[10000];
    const union kafka_request large = {.delete_groups = {names, 10000}};
    begin(submit_one);
    take_other_memory(NO_RESERVE);
    ask(KAFKA_API_DeleteGroups);
    deliver(encode(KAFKA_API_DeleteGroups, 2, large));
    run_next_timer();
    CHECK_INT(world.op_count, 0);

    take_other_memory(RESERVE_ONLY);
    run_next_timer();
    CHECK_INT(world.op_count, 1);
    complete(0, STATUS_OK);
    take_response(0, 0);
    run_next_timer();
    CHECK_INT(world.op_count, 1);

    take_other_memory(0);
    run_next_timer();
    CHECK(world.charged_bytes > (int64_t)sizeof names);
    take_other_memory(RESERVE_ONLY); /* A call that has started still gets its response. */
    world.ops[1]->results.bytes = MIB;
    complete(1, STATUS_OK);
    CHECK(world.charged_bytes > MIB);
    take_response(1, 1);
    end();
}

TEST(kafka_session, starts_a_produce_at_once_and_no_call_waits_forever)
{
    static struct bytes names[1000];
    begin(submit_one);
    take_other_memory(RESERVE_ONLY);
    produce(1);
    deliver(
        encode(KAFKA_API_DeleteGroups, 2, (union kafka_request){.delete_groups = {names, 1000}}));
    complete(0, STATUS_OK);
    CHECK_INT(world.op_count, 1);

    run_timers();

    CHECK_INT(world.op_count, 2);
    end();
}

TEST(kafka_session, builds_a_large_response_only_when_there_is_memory)
{
    begin(respond_in_turn);
    ask(KAFKA_API_Metadata);
    for (int index = 0; index < 2; index++) {
        struct metadata_op *turn = (struct metadata_op *)world.ops[index];
        take_other_memory(index == 0 ? RESERVE_ONLY : 0);
        turn->read(turn, nullptr);
        complete(index, STATUS_OK);
        CHECK_INT(world.response_count, index);
        take_other_memory(0);
        run_timers();
    }
    CHECK(take_response(0, 0).metadata.brokers_count > 0);
    end();
}

TEST(kafka_session, ends_the_running_and_the_queued_long_polls_on_request)
{
    begin(count_interrupted);
    ask(KAFKA_API_Fetch);
    ask(KAFKA_API_Fetch);

    protocol_kafka.give_way(world.session);

    CHECK(world.is_canceled[0]);
    ask(KAFKA_API_Fetch);
    complete(0, STATUS_OK);
    CHECK_INT(world.interrupted_count, 1);
    complete(1, STATUS_OK);
    CHECK_INT(world.interrupted_count, 1);
    end();
}

/* -- Closing -- */

TEST(kafka_session, cancels_everything_but_writes_without_acks_when_the_client_closes)
{
    begin(submit_one);
    ask(KAFKA_API_ListOffsets);
    produce(0);
    ask(KAFKA_API_ListOffsets);

    protocol_kafka.close(world.session);
    world.session = nullptr;

    CHECK_INT(world.op_count, 2);
    CHECK(world.is_canceled[0] && !world.is_canceled[1]);
    complete(0, STATUS_CANCELED);
    CHECK_INT(world.callback_count, 0);
    CHECK_INT(world.response_count, 0);
    end();
}

TEST(kafka_session, disconnects_after_the_earlier_responses_and_names_the_client)
{
    begin(submit_one);
    deliver(api_versions("kcat"));
    produce(1);
    produce(0);
    produce(1);

    complete(1, STATUS_NOT_LEADER);
    produce(1);
    CHECK_TEXT(world.reason, "");
    complete(0, STATUS_OK);
    produce(1);

    CHECK_TEXT(world.reason, "Produce v9 from client 'app' (kcat 1.7.1): the write?failed");
    CHECK_INT(world.response_count, 2);
    CHECK_INT(world.op_count, 3);
    CHECK(world.is_canceled[2]);
    end();
}

TEST(kafka_session, disconnects_after_an_unknown_api_or_version_or_a_malformed_request)
{
    static const struct {
        size_t at;
        uint8_t value;
        const char *reason;
    } cases[] = {
        {5, 71,
         "API key 71 from client 'app' (unknown software): this node does not support that "
         "API; see docs/reference/kafka-apis.md"},
        {7, 14,
         "Metadata v14 from client 'app' (unknown software): this node supports only "
         "versions 0 to 13"},
        {20, 1,
         "Metadata v0 from client 'app' (unknown software): field 'topics' extends past the "
         "end of the frame (at byte 21 of 21)"},
        {12, 1,
         "Metadata v0 from client '' (unknown software): field 'header' extends past the "
         "end of the frame (at byte 14 of 21)"},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        begin(submit_one);
        struct bytes_mut frame = encode(KAFKA_API_Metadata, 0, empty_request);
        frame.data[cases[index].at] = cases[index].value;

        deliver(frame);

        CHECK_TEXT(world.reason, cases[index].reason);
        CHECK_INT(world.op_count + world.response_count, 0);
        end();
    }
}

TEST(kafka_session, aborts_a_call_that_exceeds_its_memory)
{
    begin(submit_two_then_one);
    ask(KAFKA_API_ListOffsets);

    complete(0, STATUS_NO_MEMORY);
    CHECK(world.is_canceled[1]);
    complete(1, STATUS_OK);

    CHECK(strstr(world.reason, "than one request may use"));
    CHECK_INT(world.callback_count, 1);
    CHECK_INT(world.op_count, 2);
    CHECK_INT(world.response_count, 0);
    end();
}

TEST(kafka_session, responds_or_disconnects_whichever_allocation_fails)
{
    bool has_failed = true;
    for (uint64_t nth = 1; has_failed; nth++) {
        begin(submit_two_then_one);
        io_testing_fail_allocation(sim_io(world.sim), nth);
        produce(1);
        deliver(api_versions("kcat"));

        for (int index = 0; index < world.op_count; index++) {
            complete(index, STATUS_OK);
        }

        has_failed = world.response_count < 2;
        CHECK(has_failed == (strstr(world.reason, "memory") != nullptr));
        CHECK(has_failed || nth > 4);
        end();
    }
}

/* -- The first bytes and the handshake -- */

TEST(kafka_frame_bytes, recognizes_clients_of_other_protocols)
{
    static const char *const cases[][2] = {
        {"\x16\x03\x01\x02", "speaks TLS"},       {"GET ", "speaks HTTP"},
        {"\x2c\x00\x00\x00", "native protocol"},  {"\x10\x00\x00\x01", "size of 268435457 bytes"},
        {"\x00\x00\x00\x09", "size of 9 bytes"},  {"\x00\x00\x00\x00", "size of 0 bytes"},
        {"\xff\xff\xff\xff", "size of -1 bytes"},
    };
    size_t bytes = 0;
    struct pyr_error error;
    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        CHECK(protocol_kafka.frame_bytes((const uint8_t *)cases[index][0], &bytes, &error) !=
              PYR_OK);
        CHECK(strstr(error.message, cases[index][1]));
    }
    CHECK_INT(protocol_kafka.frame_bytes((const uint8_t *)"\x01\x80\x00\x00", &bytes, nullptr),
              PYR_OK);
    CHECK_INT(bytes, KAFKA_REQUEST_BYTES_MAX + 4);
    CHECK(bytes <= FRAME_BYTES_MAX); /* The host accepts it too. */
}

TEST(kafka_api_versions, lists_the_apis_or_tells_the_client_which_version_to_use)
{
    begin(nullptr);
    deliver(api_versions("apache-kafka-java"));
    deliver(api_versions("trailing-"));
    struct bytes_mut newer = api_versions("kcat");
    put_be16(newer.data + 6, 6);
    world.headers[2].version = 0;
    deliver(newer);

    struct kafka_api_versions_response all = take_response(0, 0).api_versions;
    struct kafka_api_versions_response one = take_response(2, 2).api_versions;

    CHECK_INT(all.error_code, KAFKA_NONE);
    CHECK(all.api_keys_count > 20);
    CHECK_BYTES(all.api_keys, (&(struct kafka_api_version){0, 0, 13}), sizeof *all.api_keys);
    CHECK_INT(take_response(1, 1).api_versions.error_code, KAFKA_INVALID_REQUEST);
    CHECK_INT(one.error_code, KAFKA_UNSUPPORTED_VERSION);
    CHECK_INT(one.api_keys_count, 1);
    CHECK_BYTES(one.api_keys, (&(struct kafka_api_version){18, 0, 5}), sizeof *one.api_keys);
    end();
}

TEST(kafka_security, refuses_sasl_without_authentication)
{
    begin(nullptr);

    ask(KAFKA_API_SaslHandshake);

    CHECK_INT(take_response(0, 0).sasl_handshake.error_code, KAFKA_ILLEGAL_SASL_STATE);
    CHECK(strstr(world.reason, "set security.protocol to PLAINTEXT"));
    end();
}

/* Clients treat UNKNOWN_SERVER_ERROR as fatal, and it tells the user nothing. */
TEST(kafka_error_of, has_a_code_for_every_status)
{
    static const char *const names[] = {
#define STATUS(name, err, kafka, text) #name,
#include "node/service/status.def"
#undef STATUS
    };
    CHECK_INT(kafka_error_of(STATUS_OK), KAFKA_NONE);
    enum status status = STATUS_OK + 1;
    while (status < STATUS_COUNT && kafka_error_of(status) > KAFKA_NONE) {
        status++;
    }
    if (status < STATUS_COUNT) {
        fail_msg("status.def has no Kafka code for STATUS_%s", names[status]);
    }
}
