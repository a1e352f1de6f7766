/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The input format of the targets that run a simulated cluster, and its mutator.
 *
 * An input is text with one step per line: a verb, followed by settings.
 *
 *      JoinGroup client=1 version=5 protocols=2 protocols.name=range|sticky
 *      Heartbeat client=1 generation_id=@-1
 *
 * A setting replaces a value that the step would otherwise choose well, so a short script reaches a
 * deep state, and keeps its meaning when a message gets a new field. A value is one of these:
 *
 *      -5          a number
 *      @  @+1      the value that the step would have chosen, optionally with a difference
 *      a%00b*300   a string, in which %00 is one byte; it is repeated 300 times
 *      null
 *      1|2         several values, which are used in turn if a field occurs more than once
 *
 * Every input is valid: unknown verbs and settings are ignored, so `#` can start a comment.
 *
 * A cluster runs only tens of inputs per second, so none should be wasted on broken syntax. The
 * mutator therefore changes whole steps and settings, whose names it gets from the target.
 */
#pragma once

#include "base/prng.h"
#include "base/strbuf.h"
#include "io/region.h"

enum { SCRIPT_STEPS_MAX = 64, SCRIPT_SETTINGS_MAX = 16 };

struct script_setting {
    struct bytes name;
    struct bytes values;
    struct bytes unused; /* The values that come before the first one is used again. */
};

/* One line of a script. It points into the script. */
struct script_step {
    struct bytes verb;
    uint32_t setting_count;
    struct script_setting settings[SCRIPT_SETTINGS_MAX];
};

/** Remove the first line from @script and parse it. Return false if @script is empty. */
bool script_next(struct bytes *script, struct script_step *ret_step);

/** Return whether @text is @word. */
bool script_is(struct bytes text, const char *word);

/** Return the setting `@parent.@name` of @step, or else `@name`, or NULL. @parent may be NULL. */
struct script_setting *script_find(struct script_step *step, const char *parent, const char *name);

/** Return the number of values of @setting. */
uint32_t script_value_count(const struct script_setting *setting);

/** Return the next value of @setting. */
struct bytes script_take(struct script_setting *setting);

/** Return the next value of @setting as a number. `@` and a NULL @setting stand for @usual. */
int64_t script_take_number(struct script_setting *setting, int64_t usual);

/** Likewise for a string, which is allocated from @region and has at most @bytes_max bytes. */
struct bytes script_take_text(struct script_setting *setting,
                              struct bytes usual,
                              size_t bytes_max,
                              struct region *region);

/** Return the next value of the setting @name as a number, or @usual if @step has none. */
int64_t script_number(struct script_step *step, const char *name, int64_t usual);

/** Like script_number(), modulo @end. */
uint32_t script_below(struct script_step *step, const char *name, uint32_t usual, uint32_t end);

/* -- Mutation -- */

/* The words of a target's scripts. */
struct script_grammar {
    /** Append a random verb to @line. */
    void (*put_verb)(struct prng *prng, struct strbuf *line);
    /** Append a random `name=value` that means something for @verb to @line. */
    void (*put_setting)(struct prng *prng, struct bytes verb, struct strbuf *line);
};

/** Append one of @words, which are separated by single spaces, to @line. */
void script_put_word(struct prng *prng, const char *words, struct strbuf *line);

/** Append a small, relative or extreme number of @bytes bytes to @line. */
void script_put_number(struct prng *prng, uint32_t bytes, struct strbuf *line);

/** Mutate the script in the first @count bytes of @buffer, and return its new size. */
size_t script_mutate(const struct script_grammar *grammar,
                     struct bytes_mut buffer,
                     size_t count,
                     uint64_t seed);
