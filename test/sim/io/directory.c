/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directories of the virtual disk: path lookup, entries, and unflushed changes to them.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "sim/io/disk.h"
#include "sim/io/disk_internal.h"

enum { NAME_BYTES_MAX = 255 };

/* -- Names -- */

struct name_text *name_create(const char *text, size_t count)
{
    struct name_text *name = sim_must(malloc(sizeof *name + count + 1));
    name->refs = 1;
    memcpy(name->text, text, count);
    name->text[count] = 0;
    return name;
}

struct name_text *name_ref(struct name_text *name)
{
    name->refs++;
    return name;
}

void name_unref(struct name_text *name)
{
    if (name) {
        ASSERT(name->refs > 0);
        name->refs--;
        if (name->refs == 0) {
            free(name);
        }
    }
}

struct names *names_ref(struct names *names)
{
    names->refs++;
    return names;
}

void names_unref(struct names *names)
{
    ASSERT(names->refs > 0);
    names->refs--;
    if (names->refs > 0) {
        return;
    }
    for (size_t index = 0; index < names->count; index++) {
        name_unref(names->rows[index].name);
    }
    free(names);
}

/* Compare a name with the first `count` bytes of `text`. */
static int compare_name(const struct name_text *name, const char *text, size_t count)
{
    int order = strncmp(name->text, text, count);

    return order != 0 ? order : name->text[count] != 0;
}

/* Return the index at which @text is or would be inserted. */
static size_t names_place(const struct names *names, const char *text, size_t count)
{
    size_t first = 0;
    size_t end = names->count;

    while (first < end) {
        size_t middle = first + (end - first) / 2;
        if (compare_name(names->rows[middle].name, text, count) < 0) {
            first = middle + 1;
        } else {
            end = middle;
        }
    }
    return first;
}

uint32_t names_find(const struct names *names, const char *text, size_t count)
{
    size_t place = names_place(names, text, count);

    if (place < names->count && compare_name(names->rows[place].name, text, count) == 0) {
        return names->rows[place].number;
    }
    return SIM_NO_FILE;
}

/* Insert, replace or remove the entry at @place in *@names, which must not be shared. */
static void names_set_own(struct names **names,
                          size_t place,
                          bool is_there,
                          struct name_text *name,
                          uint32_t number)
{
    struct names *own = *names;
    size_t behind = own->count - place - is_there;
    bool stays = number != SIM_NO_FILE;
    ASSERT(own->refs == 1);

    if (is_there) {
        name_unref(own->rows[place].name);
    }
    if (stays && !is_there) {
        own = sim_must(realloc(own, sizeof *own + (own->count + 1) * sizeof(struct name_row)));
    }
    memmove(&own->rows[place + stays], &own->rows[place + is_there],
            behind * sizeof(struct name_row));
    if (stays) {
        own->rows[place] = (struct name_row){name, number};
    }
    own->count = place + stays + behind;
    *names = own;
}

void names_set(struct names **names, struct name_text *name, uint32_t number)
{
    struct names *old = *names;
    size_t count = strlen(name->text);
    size_t place = names_place(old, name->text, count);
    bool is_there =
        place < old->count && compare_name(old->rows[place].name, name->text, count) == 0;

    if (old->refs > 1) {
        struct names *own =
            sim_must(malloc(sizeof *own + (old->count + 1) * sizeof(struct name_row)));
        *own = (struct names){.refs = 1, .count = old->count};
        for (size_t index = 0; index < old->count; index++) {
            own->rows[index] =
                (struct name_row){name_ref(old->rows[index].name), old->rows[index].number};
        }
        old->refs--;
        *names = own;
    }
    if (number != SIM_NO_FILE) {
        (void)name_ref(name);
    }
    names_set_own(names, place, is_there, name, number);
}

/* -- Paths -- */

/* Split @path into its directory's number and its last component, which is empty for "/". */
static int resolve(const struct sim_disk *disk,
                   const char *path,
                   uint32_t *ret_dir,
                   struct bytes *ret_name)
{
    uint32_t dir = 0;
    const char *at = path;

    for (;;) {
        while (*at == '/') {
            at++;
        }
        size_t count = strcspn(at, "/");
        if (count > NAME_BYTES_MAX) {
            return ENAMETOOLONG;
        }
        const char *next = at + count;
        while (*next == '/') {
            next++;
        }
        if (*next == 0) {
            *ret_dir = dir;
            *ret_name = (struct bytes){(const uint8_t *)at, count};
            return 0;
        }
        uint32_t number = names_find(disk->nodes[dir]->names_cached, at, count);
        if (number == SIM_NO_FILE) {
            return ENOENT;
        }
        if (!disk->nodes[number]->is_dir) {
            return ENOTDIR;
        }
        dir = number;
        at = next;
    }
}

static uint32_t look_up(const struct sim_disk *disk, uint32_t dir, struct bytes name)
{
    if (name.count == 0) {
        return dir;
    }
    return names_find(disk->nodes[dir]->names_cached, (const char *)name.data, name.count);
}

int disk_find(const struct sim_disk *disk, const char *path, uint32_t *ret_number)
{
    uint32_t dir = 0;
    struct bytes name;
    int error = resolve(disk, path, &dir, &name);
    if (error != 0) {
        return error;
    }

    uint32_t number = look_up(disk, dir, name);
    if (number == SIM_NO_FILE) {
        return ENOENT;
    }
    *ret_number = number;
    return 0;
}

bool disk_is_dir(const struct sim_disk *disk, uint32_t number)
{
    ASSERT(disk->nodes[number]);

    return disk->nodes[number]->is_dir;
}

const char *disk_name(const struct sim_disk *disk,
                      uint32_t number,
                      size_t index,
                      uint32_t *ret_number)
{
    ASSERT(disk_is_dir(disk, number));
    const struct names *names = disk->nodes[number]->names_cached;

    if (index >= names->count) {
        return nullptr;
    }
    *ret_number = names->rows[index].number;
    return names->rows[index].name->text;
}

/* -- Changes -- */

void change_free(struct change *change)
{
    name_unref(change->from);
    name_unref(change->to);
}

void change_apply(struct sim_disk *disk, const struct change *change)
{
    if (change->from && disk->nodes[change->from_dir]) {
        struct node *dir = node_own(disk, change->from_dir);
        const char *text = change->from->text;
        if (names_find(dir->names_durable, text, strlen(text)) == change->number) {
            names_set(&dir->names_durable, change->from, SIM_NO_FILE);
        }
    }
    if (change->to && disk->nodes[change->to_dir]) {
        names_set(&node_own(disk, change->to_dir)->names_durable, change->to, change->number);
    }
}

/* Record @change and apply it to the cached state, taking ownership of its names. */
static void change_add(struct sim_disk *disk, struct change change)
{
    if (change.from) {
        names_set(&node_own(disk, change.from_dir)->names_cached, change.from, SIM_NO_FILE);
        disk->live[change.number].links--;
    }
    if (change.to) {
        struct node *dir = node_own(disk, change.to_dir);
        uint32_t before = names_find(dir->names_cached, change.to->text, strlen(change.to->text));
        if (before != SIM_NO_FILE) {
            disk->live[before].links--;
        }
        names_set(&dir->names_cached, change.to, change.number);
        disk->live[change.number].links++;
    }
    disk->changes =
        sim_must(realloc(disk->changes, (disk->change_count + 1) * sizeof(struct change)));
    disk->changes[disk->change_count++] = change;
    record_event(disk, "name '%s' -> '%s'", change.from ? change.from->text : "",
                 change.to ? change.to->text : "");
}

static struct name_text *name_of(struct bytes name)
{
    return name_create((const char *)name.data, name.count);
}

int disk_make(struct sim_disk *disk, const char *path, bool is_dir, uint32_t *ret_number)
{
    uint32_t dir = 0;
    struct bytes name;
    int error = resolve(disk, path, &dir, &name);
    if (error != 0) {
        return error;
    }
    if (look_up(disk, dir, name) != SIM_NO_FILE) {
        return EEXIST;
    }
    if (disk_blocks_free(disk) == 0) {
        return ENOSPC;
    }

    uint32_t number = node_add(disk, node_create(is_dir));
    change_add(disk, (struct change){.number = number, .to_dir = dir, .to = name_of(name)});
    *ret_number = number;
    return 0;
}

int disk_rename(struct sim_disk *disk, const char *from, const char *to)
{
    uint32_t from_dir = 0;
    uint32_t to_dir = 0;
    struct bytes from_name;
    struct bytes to_name;
    int error = resolve(disk, from, &from_dir, &from_name);
    error = error != 0 ? error : resolve(disk, to, &to_dir, &to_name);
    if (error != 0) {
        return error;
    }
    uint32_t number = look_up(disk, from_dir, from_name);
    uint32_t before = look_up(disk, to_dir, to_name);
    if (number == SIM_NO_FILE) {
        return ENOENT;
    }
    if (number == before) {
        return 0;
    }
    if (before != SIM_NO_FILE && disk_is_dir(disk, before)) {
        if (!disk_is_dir(disk, number)) {
            return EISDIR;
        }
        if (disk->nodes[before]->names_cached->count > 0) {
            return ENOTEMPTY;
        }
    }
    if (before != SIM_NO_FILE && !disk_is_dir(disk, before) && disk_is_dir(disk, number)) {
        return ENOTDIR;
    }

    change_add(disk, (struct change){.number = number,
                                     .from_dir = from_dir,
                                     .to_dir = to_dir,
                                     .from = name_of(from_name),
                                     .to = name_of(to_name)});
    return 0;
}

int disk_remove(struct sim_disk *disk, const char *path)
{
    uint32_t dir = 0;
    struct bytes name;
    int error = resolve(disk, path, &dir, &name);
    if (error != 0) {
        return error;
    }
    uint32_t number = look_up(disk, dir, name);
    if (number == SIM_NO_FILE) {
        return ENOENT;
    }
    if (name.count == 0) {
        return EBUSY;
    }
    if (disk_is_dir(disk, number) && disk->nodes[number]->names_cached->count > 0) {
        return ENOTEMPTY;
    }

    change_add(disk, (struct change){.number = number, .from_dir = dir, .from = name_of(name)});
    return 0;
}

bool changes_conflict(const struct change *one, const struct change *two)
{
    const struct name_text *ones[2] = {one->from, one->to};
    const struct name_text *twos[2] = {two->from, two->to};
    uint32_t one_dirs[2] = {one->from_dir, one->to_dir};
    uint32_t two_dirs[2] = {two->from_dir, two->to_dir};

    for (size_t index = 0; index < 4; index++) {
        const struct name_text *left = ones[index / 2];
        const struct name_text *right = twos[index % 2];
        if (left && right && one_dirs[index / 2] == two_dirs[index % 2] &&
            strcmp(left->text, right->text) == 0) {
            return true;
        }
    }
    return false;
}

/* Return the name of file @number in @names, or NULL. */
static const char *name_of_number(const struct names *names, size_t number)
{
    for (size_t row = 0; row < names->count; row++) {
        if (names->rows[row].number == number) {
            return names->rows[row].name->text;
        }
    }
    return nullptr;
}

/* Return whether any directory has a durable entry for file @number. */
static bool has_durable_name(const struct sim_disk *disk, size_t number)
{
    for (size_t dir = 0; dir < disk->node_count; dir++) {
        const struct node *node = disk->nodes[dir];
        if (node && node->is_dir && name_of_number(node->names_durable, number)) {
            return true;
        }
    }
    return false;
}

/* Free the files that no entry (durable or cached), pending change or handle refers to. */
static void sweep(struct sim_disk *disk)
{
    for (size_t number = 1; number < disk->node_count; number++) {
        bool is_used =
            !disk->nodes[number] || disk->live[number].links > 0 || disk->live[number].opens > 0;
        for (size_t index = 0; index < disk->change_count && !is_used; index++) {
            const struct change *change = &disk->changes[index];
            is_used = change->number == number || (change->from && change->from_dir == number) ||
                      (change->to && change->to_dir == number);
        }
        if (!is_used && !has_durable_name(disk, number)) {
            node_unref(disk->nodes[number]);
            disk->nodes[number] = nullptr;
        }
    }
}

int disk_sync_dir(struct sim_disk *disk, const char *path)
{
    uint32_t dir = 0;
    int error = disk_find(disk, path, &dir);
    if (error != 0) {
        return error;
    }
    if (!disk_is_dir(disk, dir)) {
        return ENOTDIR;
    }

    /* Going from newest to oldest, choose the changes to this directory, and any earlier change to
     * a name that a chosen change affects. */
    bool *chosen = sim_must(calloc(disk->change_count + 1, sizeof *chosen));
    size_t oldest = disk->change_count; /* Oldest chosen change. */
    for (size_t index = disk->change_count; index-- > 0;) {
        const struct change *change = &disk->changes[index];
        chosen[index] =
            (change->from && change->from_dir == dir) || (change->to && change->to_dir == dir);
        for (size_t later = oldest; later < disk->change_count && !chosen[index]; later++) {
            chosen[index] = chosen[later] && changes_conflict(change, &disk->changes[later]);
        }
        oldest = chosen[index] ? index : oldest;
    }
    size_t kept = 0;
    for (size_t index = 0; index < disk->change_count; index++) {
        struct change change = disk->changes[index];
        if (chosen[index]) {
            change_apply(disk, &change);
            change_free(&change);
        } else {
            disk->changes[kept++] = change;
        }
    }
    bool has_changed = kept != disk->change_count;
    disk->change_count = kept;
    free(chosen);
    if (has_changed) {
        sweep(disk);
        record_event(disk, "sync directory '%s'", path);
    }
    return 0;
}

void live_count(struct sim_disk *disk)
{
    for (size_t index = 0; index < disk->node_count; index++) {
        const struct node *node = disk->nodes[index];
        size_t count = node && node->is_dir ? node->names_cached->count : 0;
        for (size_t row = 0; row < count; row++) {
            disk->live[node->names_cached->rows[row].number].links++;
        }
    }
    disk->live[0].links = 1;
}

/* -- Listing files -- */

size_t sim_disk_file_count(const struct sim_disk *disk)
{
    size_t count = 0;

    for (size_t index = 0; index < disk->node_count; index++) {
        count += disk->nodes[index] && !disk->nodes[index]->is_dir && disk->live[index].links > 0;
    }
    return count;
}

/* Write the absolute path of file @number at the end of @path, and return its start index. */
static size_t path_before(const struct sim_disk *disk, uint32_t number, struct bytes_mut path)
{
    size_t begin = path.count - 1;
    path.data[begin] = 0;

    for (size_t dir = 0; dir < disk->node_count && number != 0; dir++) {
        const struct node *node = disk->nodes[dir];
        bool is_dir = node && node->is_dir;
        const char *text = is_dir ? name_of_number(node->names_cached, number) : nullptr;
        if (!text) {
            continue;
        }
        size_t name_bytes = strlen(text);
        ASSERT(begin > name_bytes);
        begin -= name_bytes + 1;
        path.data[begin] = '/';
        memcpy(path.data + begin + 1, text, name_bytes);
        number = (uint32_t)dir;
        dir = SIZE_MAX; /* Restart the loop to find the parent's name. */
    }
    return begin;
}

int64_t sim_disk_next_file(const struct sim_disk *disk, size_t *cursor, struct bytes_mut path)
{
    while (*cursor < disk->node_count) {
        size_t number = (*cursor)++;
        const struct node *node = disk->nodes[number];
        if (node && !node->is_dir && disk->live[number].links > 0) {
            size_t begin = path_before(disk, (uint32_t)number, path);
            memmove(path.data, path.data + begin, path.count - begin);
            return content_bytes(node->cached);
        }
    }
    return -1;
}

int64_t sim_disk_file(const struct sim_disk *disk, size_t index, struct bytes_mut path)
{
    for (size_t number = 0; number < disk->node_count; number++) {
        const struct node *node = disk->nodes[number];
        if (node && !node->is_dir && disk->live[number].links > 0 && index-- == 0) {
            return sim_disk_next_file(disk, &number, path);
        }
    }
    ASSERT(index == 0 && false);
    return 0;
}
