/* SPDX-License-Identifier: Apache-2.0 */
#include "wal/replay_reader.h"

#include "base/assert.h"
#include "io/full_io.h"

/* To guess whether data is in the page cache, one page is checked per this many bytes. A wrong
 * guess only costs time, and checking every page costs as much as copying it. */
#define SAMPLE_BYTES (128 << 10)

void wal_window_init(struct wal_window *window, const struct wal_files *files, struct io_loop *loop)
{
    uint64_t eighth = align_down(files->identity.file_bytes / 8, (uint64_t)2 * BLOCK_BYTES);
    size_t piece_bytes = eighth < WAL_WINDOW_BYTES ? (size_t)eighth : (size_t)WAL_WINDOW_BYTES;
    *window = (struct wal_window){.files = files,
                                  .loop = loop,
                                  .piece_bytes = piece_bytes,
                                  .headroom_bytes = piece_bytes / 2};
    ASSERT(window->headroom_bytes > 0);
    ASSERT(window->headroom_bytes % BLOCK_BYTES == 0);
}

/* -- Buffered access -- */

static void view_close(struct wal_window *window)
{
    ASSERT(window->view || !window->map);
    ASSERT(!window->ahead.is_running); /* WIN-1 */

    if (window->map) {
        io_unmap(window->files->io, window->map, (size_t)window->view_file->bytes);
    }
    io_close(window->files->io, window->view);
    window->map = nullptr;
    window->view = nullptr;
    window->view_file = nullptr;
}

/* Open and map @file without O_DIRECT, to read it from the page cache. On failure window->view
 * stays NULL and reads go to the device. */
static void view_open(struct wal_window *window, const struct wal_file *file)
{
    const struct wal_files *files = window->files;
    if (window->view_file == file) {
        return;
    }
    view_close(window);
    window->view_file = file;
    char path[PATH_BYTES_MAX];
    wal_files_path(files, file->slot, path);
    struct io_file *view = nullptr;
    if (!files->is_direct || io_open(files->io, path, IO_OPEN_READ, &view) != 0) {
        return;
    }
    if (io_map(files->io, view, (size_t)file->bytes, &window->map) != 0) {
        io_close(files->io, view);
        return;
    }
    window->view = view;
    ASSERT(window->map);
}

/* -- One piece -- */

/* Return whether most of @piece seems to be in the page cache. */
static bool piece_is_resident(const struct wal_piece *piece)
{
    ASSERT(piece->map);

    size_t samples = 0;
    size_t resident = 0;
    for (size_t at = 0; at < piece->span.count; at += SAMPLE_BYTES) {
        struct bytes one = {piece->map + piece->position + at, 1};
        samples++;
        resident += io_map_is_resident(piece->io, one) ? 1 : 0;
    }
    return resident > samples / 2;
}

/* Read the range of a WAL file that @piece describes, from the page cache if it is there. Touches
 * only @piece and its buffer. */
static void piece_read(struct wal_piece *piece)
{
    ASSERT(piece->position % BLOCK_BYTES == 0);

    piece->error = 0;
    piece->is_cached = piece->view && piece_is_resident(piece) &&
                       io_read_exact(piece->io, piece->view, piece->span, piece->position) == 0;
    if (!piece->is_cached) {
        piece->error = io_read_exact(piece->io, piece->device, piece->span, piece->position);
    }
}

static void piece_run(struct io_job *job)
{
    piece_read(job->ctx);
}

static void piece_done(struct io_job *job)
{
    struct wal_piece *piece = job->ctx;
    ASSERT(piece->is_running);

    piece->is_running = false;
}

static struct wal_piece piece_of(struct wal_window *window,
                                 const struct wal_file *file,
                                 int64_t position,
                                 struct bytes_mut span)
{
    ASSERT(file->file);
    ASSERT(position + (int64_t)span.count <= (int64_t)file->bytes);

    view_open(window, file);
    struct wal_piece piece = {.file = file,
                              .device = file->file,
                              .io = window->files->io,
                              .position = position,
                              .span = span};
    if (!window->bypasses_cache) {
        piece.view = window->view;
        piece.map = window->map;
    }
    return piece;
}

/* -- The buffers -- */

/* Enlarge the read buffer with index @turn to at least @bytes, keeping its contents. */
static enum pyr_err buffer_grow(struct wal_window *window,
                                uint32_t turn,
                                size_t bytes,
                                struct pyr_error *reterr)
{
    ASSERT(turn < 2);
    ASSERT(!window->ahead.is_running); /* WIN-1 */

    if (window->bytes_max[turn] >= bytes) {
        return PYR_OK;
    }
    size_t whole = window->headroom_bytes + window->piece_bytes;
    size_t wanted = MAX(bytes, whole);
    struct io *io = window->files->io;
    size_t alignment = wanted >= IO_LARGE_PAGE_BYTES ? IO_LARGE_PAGE_BYTES : BLOCK_BYTES;
    uint8_t *buffer = io_alloc_raw(io, wanted, alignment);
    if (!buffer) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory reading %llu bytes of the WAL",
                       (unsigned long long)wanted);
    }
    if (turn == window->turn && window->count > 0) {
        ASSERT(window->count <= wanted);
        memcpy(buffer, window->data, window->count);
        window->data = buffer;
    }
    io_free(io, window->buffers[turn]);
    window->buffers[turn] = buffer;
    window->bytes_max[turn] = wanted;
    return PYR_OK;
}

/* -- Reading ahead -- */

static void ahead_wait(struct wal_window *window)
{
    ASSERT(window->loop || !window->ahead.is_running);

    while (window->ahead.is_running) {
        io_loop_wait(window->loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(window->loop);
    }
}

static void ahead_drop(struct wal_window *window)
{
    ASSERT(window->has_ahead || !window->ahead.is_running);

    ahead_wait(window);
    window->has_ahead = false;
}

/* Start reading ahead in the file, if memory allows. */
static void ahead_start(struct wal_window *window)
{
    ASSERT(!window->has_ahead);

    int64_t position = window->position + (int64_t)window->count;
    int64_t left = (int64_t)window->file->bytes - position;
    uint32_t turn = 1 - window->turn;
    size_t whole = window->headroom_bytes + window->piece_bytes;
    if (!window->loop || left <= 0 || buffer_grow(window, turn, whole, nullptr) != PYR_OK) {
        return;
    }
    size_t count = left < (int64_t)window->piece_bytes ? (size_t)left : window->piece_bytes;
    struct bytes_mut span = {window->buffers[turn] + window->headroom_bytes, count};
    struct wal_piece *piece = &window->ahead;
    *piece = piece_of(window, window->file, position, span);
    piece->is_running = true;
    piece->job = (struct io_job){.run = piece_run, .done = piece_done, .ctx = piece};
    window->has_ahead = true;
    io_job_start(window->loop, &piece->job);
}

/* Return how many bytes of @file from @position on are in the read buffer @window, or -1 if
 * @position is outside the buffered range. */
static int64_t window_kept(const struct wal_window *window,
                           const struct wal_file *file,
                           int64_t position)
{
    ASSERT(position % BLOCK_BYTES == 0);

    int64_t end = window->position + (int64_t)window->count;
    bool is_near = window->count > 0 && file == window->file && position >= window->position &&
                   position <= end;
    return is_near ? end - position : -1;
}

/* Switch to the read-ahead buffer if its data directly follows the buffered data at @position.
 * Return whether the switch was made. */
static bool ahead_take(struct wal_window *window, const struct wal_file *file, int64_t position)
{
    ASSERT(!window->has_ahead || window->count > 0);

    int64_t left = window_kept(window, file, position);
    if (!window->has_ahead || left < 0 || left > (int64_t)window->headroom_bytes) {
        return false;
    }
    size_t kept = (size_t)left;
    ASSERT(window->ahead.file == file);
    ahead_wait(window);
    window->has_ahead = false;
    const struct wal_piece *piece = &window->ahead;
    ASSERT(piece->position == position + (int64_t)kept);
    if (piece->error != 0) {
        /* The read-ahead failed; the caller rereads the data and reports the error. */
        return false;
    }
    uint8_t *begin = piece->span.data - kept;
    memcpy(begin, window->data + (position - window->position), kept);
    window->turn = 1 - window->turn;
    window->data = begin;
    window->position = position;
    window->count = kept + piece->span.count;
    window->is_cached = (kept > 0 && window->is_cached) || piece->is_cached;
    window->bytes_read += piece->span.count;
    return true;
}

/* -- The window -- */

void wal_window_deinit(struct wal_window *window)
{
    ASSERT(window->files || !window->buffers[0]);
    ASSERT(window->files || !window->has_ahead);

    if (window->files) {
        ahead_drop(window);
        view_close(window);
        io_free(window->files->io, window->buffers[0]);
        io_free(window->files->io, window->buffers[1]);
    }
    *window = (struct wal_window){0};
}

void wal_window_bypass_cache(struct wal_window *window)
{
    ahead_drop(window);
    window->count = 0;
    window->is_cached = false;
    window->bypasses_cache = true;
}

void wal_window_allow_cache(struct wal_window *window)
{
    ASSERT(window->bypasses_cache);
    ASSERT(!window->is_cached);

    window->bypasses_cache = false;
}

/* Read @piece again block by block, with zeros for the blocks that are unreadable or cut off.
 * Return 0 or an errno value. */
static int piece_salvage(const struct wal_files *files, const struct wal_piece *piece)
{
    const struct wal_file *file = piece->file;
    const struct bytes_mut block = {piece->span.data, BLOCK_BYTES};
    bool is_lost = true;

    /* If no header can be read either, the device has failed, and the data may still be intact. */
    for (int64_t at = 0; at <= WAL_FILE_DATA_POSITION && is_lost; at += BLOCK_BYTES) {
        TRY_ERRNO(wal_files_salvage(files, file, at, block, &is_lost));
    }
    if (is_lost) {
        return piece->error;
    }
    return wal_files_salvage(files, file, piece->position, piece->span, &is_lost);
}

/* Keep the buffered data from @position on, and read until @bytes are available. */
static enum pyr_err window_fill(struct wal_window *window,
                                const struct wal_file *file,
                                int64_t position,
                                size_t bytes,
                                struct pyr_error *reterr)
{
    ASSERT(bytes > 0);

    ahead_drop(window);
    TRY(buffer_grow(window, window->turn, bytes, reterr));
    int64_t held = window_kept(window, file, position);
    size_t kept = held > 0 ? (size_t)held : 0;
    uint8_t *buffer = window->buffers[window->turn];
    if (kept > 0) {
        memmove(buffer, window->data + (position - window->position), kept);
    }
    int64_t left = (int64_t)file->bytes - position;
    size_t wanted = MAX(bytes, window->piece_bytes);
    wanted = left < (int64_t)wanted ? (size_t)left : wanted;
    ASSERT(wanted >= bytes);
    ASSERT(wanted <= window->bytes_max[window->turn]);
    struct wal_piece piece = piece_of(window, file, position + (int64_t)kept,
                                      (struct bytes_mut){buffer + kept, wanted - kept});
    bool was_cached = kept > 0 && window->is_cached;
    window->count = 0;
    piece_read(&piece);
    if (io_error_is_damage(piece.error)) {
        piece.error = piece_salvage(window->files, &piece);
    }
    if (piece.error != 0) {
        char path[PATH_BYTES_MAX];
        wal_files_path(window->files, file->slot, path);
        return err_set_errno(reterr, piece.error, "cannot read '%s' at position %lld", path,
                             (long long)position);
    }
    window->bytes_read += piece.span.count;
    window->file = file;
    window->position = position;
    window->data = buffer;
    window->count = kept + piece.span.count;
    window->is_cached = was_cached || piece.is_cached;
    return PYR_OK;
}

enum pyr_err wal_window_read(struct wal_window *window,
                             const struct wal_file *file,
                             int64_t position,
                             size_t bytes,
                             const uint8_t **ret_data,
                             struct pyr_error *reterr)
{
    ASSERT(file->file);
    ASSERT(position % BLOCK_BYTES == 0);
    ASSERT(position + (int64_t)bytes <= (int64_t)file->bytes);

    bool is_held = window_kept(window, file, position) >= (int64_t)bytes;
    bool is_taken = !is_held && ahead_take(window, file, position);
    if (window_kept(window, file, position) < (int64_t)bytes) {
        TRY(window_fill(window, file, position, bytes, reterr));
    }
    ASSERT(!is_taken || !window->ahead.is_running); /* WIN-1 */
    if (!is_held && !window->bypasses_cache) {
        ahead_start(window);
    }
    *ret_data = window->data + (position - window->position);
    ASSERT(window_kept(window, file, position) >= (int64_t)bytes);
    return PYR_OK;
}
