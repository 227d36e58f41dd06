/* SPDX-License-Identifier: Apache-2.0
 * Log lines. One write(2) per line, so that lines of threads and processes do
 * not mix; each event has a budget per second, so that a noisy peer cannot
 * fill a disk. */
#include "base/ensure.h"
#include "io/log_levels.h"
#include "io/log_output.h"
#include "io/log_recent.h"
#include "settings/settings.h"
#include "settings/text.h"
#include "settings/timestamp.h"

#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    LINE_MAX_SIZE = 2048, /* bytes; longer lines are cut */
    EVENT_LINES_MAX = 20, /* per second */
    EVENT_NAME_MAX = 64,  /* bytes */
    EVENTS_MAX = 128,     /* remembered; more share the last slot */
    SUPPRESSED_ROOM =
        48,            /* " suppressed=N\n", or as JSON with what closes it */
    KEY_SIZE_MAX = 64, /* bytes */
};

struct event {
    char name[EVENT_NAME_MAX];
    time_t second; /* of the lines counted */
    uint32_t line_count;
    uint64_t suppressed_count; /* not reported yet */
};

static struct {
    pthread_mutex_t mutex;
    enum settings_log_format format;
    bool to_supervisor; /* lines go to standard output, as `log LINE` */
    bool
        is_level_chosen; /* by the user; else a supervisor gets only problems */
    struct event events[EVENTS_MAX];
    size_t event_count;
} logger = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static bool is_level_given(const struct settings *settings)
{
    size_t count;
    const struct setting *schema = settings_schema(&count);

    for (size_t i = 0; i < count; i++) {
        if (strcmp(schema[i].name, "log_level") == 0) {
            return settings->origins[i] != SETTINGS_DEFAULT;
        }
    }
    return false;
}

void log_note_level_chosen(void)
{
    (void)pthread_mutex_lock(&logger.mutex);
    logger.is_level_chosen = true;
    (void)pthread_mutex_unlock(&logger.mutex);
}

void log_configure(const struct settings *settings)
{
    log_set_level((enum log_level)settings->log_level);
    (void)pthread_mutex_lock(&logger.mutex);
    logger.format = settings->log_format;
    logger.to_supervisor = settings->supervised &&
                           settings->log_to == SETTINGS_LOG_SUPERVISOR &&
                           settings->log_format == SETTINGS_LOG_TEXT;
    logger.is_level_chosen = is_level_given(settings);
    (void)pthread_mutex_unlock(&logger.mutex);
}

static struct event *find_event(const char *name)
{
    struct event *event;

    for (size_t i = 0; i < logger.event_count; i++) {
        if (strncmp(logger.events[i].name, name, EVENT_NAME_MAX - 1) == 0) {
            return &logger.events[i];
        }
    }
    if (logger.event_count == EVENTS_MAX) {
        return &logger.events[EVENTS_MAX - 1];
    }
    event = &logger.events[logger.event_count++];
    (void)snprintf(event->name, sizeof(event->name), "%s", name);
    return event;
}

/* Returns whether the event may have one more line in this second, and how many
 * lines were suppressed since the last one. */
static bool take_budget(const char *name, time_t second,
                        uint64_t *ret_suppressed)
{
    struct event *event = find_event(name);

    if (event->second != second) {
        event->second = second;
        event->line_count = 0;
    }
    if (event->line_count >= EVENT_LINES_MAX) {
        event->suppressed_count++;
        return false;
    }
    event->line_count++;
    *ret_suppressed = event->suppressed_count;
    event->suppressed_count = 0;
    return true;
}

/* Returns how many bytes snprintf() has written into `room` bytes. */
static size_t written(int size, size_t room)
{
    if (size < 0) {
        return 0;
    }
    return (size_t)size < room ? (size_t)size : room - 1;
}

/* What each line begins with. */
struct head {
    struct timestamp time;
    enum log_level level;
    const char *event;
    uint64_t suppressed; /* lines of this event that were dropped before it */
};

/* --- Text ----------------------------------------------------------------- */

/* What peers sent may be in the line; it must not break it up. */
static void mask_controls(char *line, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        unsigned char c = (unsigned char)line[i];

        if (c < ' ' || c == 0x7f) {
            line[i] = '?';
        }
    }
}

/* All of the line but its end; gives its size. */
static size_t put_text(char line[LINE_MAX_SIZE], const struct head *head,
                       const char *format, va_list args)
{
    const size_t room = LINE_MAX_SIZE - SUPPRESSED_ROOM;
    size_t size = written(snprintf(line, room, "ts=%s level=%s event=%s ",
                                   head->time.text, log_level_name(head->level),
                                   head->event),
                          room);

    size +=
        written(vsnprintf(line + size, room - size, format, args), room - size);
    mask_controls(line, size);
    if (head->suppressed > 0) {
        size += written(snprintf(line + size, LINE_MAX_SIZE - size,
                                 " suppressed=%llu",
                                 (unsigned long long)head->suppressed),
                        LINE_MAX_SIZE - size);
    }
    while (size > 0 && line[size - 1] == ' ') {
        size--;
    }
    return size;
}

/* --- JSON ----------------------------------------------------------------- */

/* What does not fit is left out, and all behind it. */
struct object {
    char *line;
    size_t size;
    size_t size_max;    /* `line` has capacity for a quote behind that */
    const char *fields; /* the only keys to put; NULL: all */
    bool is_full;
};

static void put(struct object *object, const char *text, size_t size)
{
    size_t room = object->size_max - size_min(object->size, object->size_max);

    object->is_full = object->is_full || size > room;
    if (!object->is_full) {
        memcpy(object->line + object->size, text, size);
        object->size += size;
    }
}

static void put_escaped(struct object *object, struct bytes text)
{
    while (text.size > 0) {
        uint32_t character;
        size_t size = text_first_character(text, &character);
        char escape[16];
        int escaped = 0;

        if (character == TEXT_NO_CHARACTER) {
            escaped = snprintf(escape, sizeof(escape), "\\ufffd");
        } else if (character == '"' || character == '\\') {
            escaped = snprintf(escape, sizeof(escape), "\\%c", (int)character);
        } else if (!text_is_printable(character)) {
            escaped = snprintf(escape, sizeof(escape), "\\u%04x", character);
        }
        if (escaped > 0) {
            put(object, escape, (size_t)escaped);
        } else {
            put(object, (const char *)text.data, size);
        }
        text = bytes_of(text.data + size, text.size - size);
    }
}

/* The arguments of a format. Behind one of a kind that is not known here there
 * is none. */
struct arguments {
    va_list list;
    bool is_lost;
};

struct argument {
    struct bytes text;
    char digits[24];
    bool is_number;
};

static void take_integer(struct arguments *arguments, const char *kind,
                         struct argument *ret_argument)
{
    bool is_signed = kind[strlen(kind) - 1] == 'd';
    long long number = 0;
    unsigned long long size = 0; /* without a sign */
    int digits;

    if (strncmp(kind, "ll", 2) == 0) {
        size = va_arg(arguments->list, unsigned long long);
        number = (long long)size;
    } else if (kind[0] == 'l' || kind[0] == 'z') {
        size = va_arg(arguments->list, unsigned long);
        number = (long)size;
    } else {
        size = va_arg(arguments->list, unsigned);
        number = (int)size;
    }
    digits = is_signed ? snprintf(ret_argument->digits,
                                  sizeof(ret_argument->digits), "%lld", number)
                       : snprintf(ret_argument->digits,
                                  sizeof(ret_argument->digits), "%llu", size);
    ret_argument->text =
        bytes_of((const uint8_t *)ret_argument->digits, (size_t)digits);
    ret_argument->is_number = true;
}

/* Takes the argument that a format wants behind a `%`; gives what follows. */
static const char *take_argument(const char *format,
                                 struct arguments *arguments,
                                 struct argument *ret_argument)
{
    static const char *const integers[] = {"d",  "u",  "lld", "llu",
                                           "ld", "lu", "zd",  "zu"};
    const char *text;

    ret_argument->text = bytes_of_string("?");
    ret_argument->is_number = false;
    for (size_t i = 0; i < sizeof(integers) / sizeof(integers[0]); i++) {
        size_t size = strlen(integers[i]);

        if (!arguments->is_lost && strncmp(format, integers[i], size) == 0) {
            take_integer(arguments, integers[i], ret_argument);
            return format + size;
        }
    }
    if (!arguments->is_lost && format[0] == 's') {
        text = va_arg(arguments->list, const char *);
        ret_argument->text = bytes_of_string(text);
        return format + 1;
    }
    if (!arguments->is_lost && strncmp(format, ".*s", 3) == 0) {
        int size = va_arg(arguments->list, int);

        text = va_arg(arguments->list, const char *);
        ret_argument->text = bytes_of(
            (const uint8_t *)text, size <= 0 ? 0 : strnlen(text, (size_t)size));
        return format + 3;
    }
    arguments->is_lost = true;
    return format + strcspn(format, " \"");
}

/* Puts a value up to its end, a quote or a blank of the format. */
static const char *put_value(struct object *object, const char *format,
                             char end, struct arguments *arguments)
{
    while (*format != '\0' && *format != end) {
        struct argument argument;
        size_t size = strcspn(format, end == '"' ? "%\"" : "% ");

        if (size > 0 || arguments == NULL) {
            size = size > 0 ? size : 1; /* a `%` that stands for itself */
            put_escaped(object, bytes_of((const uint8_t *)format, size));
            format += size;
        } else {
            format = take_argument(format + 1, arguments, &argument);
            put_escaped(object, argument.text);
        }
    }
    return format;
}

/* A value that is nothing but a number, or what it begins with. Of a text that
 * was made before, `arguments` is NULL. */
static const char *begin_value(const char *format, struct arguments *arguments,
                               struct argument *ret_argument)
{
    size_t digits = strspn(format, "0123456789");

    ret_argument->text = bytes_of(NULL, 0);
    ret_argument->is_number = false;
    if (arguments != NULL && *format == '%') {
        return take_argument(format + 1, arguments, ret_argument);
    }
    if (digits > 0 && (format[digits] == ' ' || format[digits] == '\0')) {
        ret_argument->text = bytes_of((const uint8_t *)format, digits);
        ret_argument->is_number = true;
        return format + digits;
    }
    return format;
}

/* KEY=VALUE or KEY="VALUE" as a member of the object. Keys, quotes and blanks
 * are those of the format, so that no value can add a member. */
static const char *put_member(struct object *object, const char *format,
                              size_t key_size, struct arguments *arguments)
{
    const char *value = format + key_size + 1;
    char end = *value == '"' ? '"' : ' ';
    struct argument first = {.is_number = false};
    char head[KEY_SIZE_MAX + 32];
    int size;

    value = end == '"' ? value + 1 : begin_value(value, arguments, &first);
    if (first.is_number && (*value == ' ' || *value == '\0')) {
        size = snprintf(head, sizeof(head), ",\"%.*s\":%.*s", (int)key_size,
                        format, (int)first.text.size,
                        (const char *)first.text.data);
        put(object, head, written(size, sizeof(head)));
        return value;
    }
    size = snprintf(head, sizeof(head), ",\"%.*s\":\"", (int)key_size, format);
    put(object, head, written(size, sizeof(head)));
    if (object->is_full) {
        return "";
    }
    put_escaped(object, first.text);
    value = put_value(object, value, end, arguments);
    object->line[object->size++] = '"'; /* there is always room for that */
    return *value == '"' ? value + 1 : value;
}

static void put_members(struct object *object, const char *format,
                        struct arguments *arguments)
{
    while (*format != '\0' && !object->is_full) {
        size_t key_size = strcspn(format, "= %");

        if (format[key_size] == '=' && key_size > 0 &&
            key_size <= KEY_SIZE_MAX) {
            struct bytes key = bytes_of(format, key_size);
            size_t size = object->size;

            format = put_member(object, format, key_size, arguments);
            if (object->fields != NULL && !text_is_among(key, object->fields)) {
                object->size = size;
            }
        } else if (strncmp(format, "%s", 2) == 0 && arguments != NULL) {
            /* "%s" alone: the members were put together before. */
            struct argument ready;

            (void)take_argument(format + 1, arguments, &ready);
            format = (const char *)ready.text.data;
            arguments = NULL;
        } else {
            format += key_size == 0 ? 1 : key_size;
        }
    }
}

/* All of the line but its end; gives its size. */
static size_t put_json(char line[LINE_MAX_SIZE], const struct head *head,
                       const char *format, struct arguments *arguments)
{
    struct object object = {.line = line,
                            .size_max = LINE_MAX_SIZE - SUPPRESSED_ROOM};

    object.size = written(
        snprintf(line, LINE_MAX_SIZE,
                 "{\"ts\":\"%s\",\"level\":\"%s\",\"event\":\"%s\"",
                 head->time.text, log_level_name(head->level), head->event),
        LINE_MAX_SIZE);
    put_members(&object, format, arguments);
    if (head->suppressed > 0) {
        object.size +=
            written(snprintf(line + object.size, LINE_MAX_SIZE - object.size,
                             ",\"suppressed\":%llu",
                             (unsigned long long)head->suppressed),
                    LINE_MAX_SIZE - object.size);
    }
    line[object.size++] = '}';
    return object.size;
}

/* Adds a line to the recent events, with the fields that they keep. */
static void keep_recent(const struct head *head, const struct timespec *now,
                        const char *format, struct arguments *arguments)
{
    struct log_event event = {.time_ms = (uint64_t)now->tv_sec * 1000 +
                                         (uint64_t)now->tv_nsec / 1000000,
                              .level = head->level,
                              .suppressed = head->suppressed};
    struct object object = {.line = event.fields,
                            .size_max = sizeof(event.fields) - 2,
                            .fields = log_recent_fields()};

    (void)snprintf(event.name, sizeof(event.name), "%s", head->event);
    put_members(&object, format, arguments);
    event.fields[object.size] = '\0';
    log_recent_add(&event);
}

/* --- Both ----------------------------------------------------------------- */

/* Passes a line of text on, with `log` in the place of its time. False: it
 * belongs on standard error, since the node may never log it. A frozen node
 * must not block its member. */
static bool tell_supervisor(const char *event, const char *line, size_t size)
{
    static const char *const fatal[] = {"start_failed", "worker_hung"};
    struct pollfd pipe = {.fd = STDOUT_FILENO, .events = POLLOUT};
    char message[LINE_MAX_SIZE + 1];
    size_t time_size = strcspn(line, " ");
    int length = snprintf(message, sizeof(message), "log%.*s",
                          (int)(size - time_size), line + time_size);

    for (size_t i = 0; i < sizeof(fatal) / sizeof(fatal[0]); i++) {
        if (strcmp(event, fatal[i]) == 0) {
            return false;
        }
    }
    return length > 0 && poll(&pipe, 1, 0) == 1 && pipe.revents == POLLOUT &&
           write(STDOUT_FILENO, message, (size_t)length) == length;
}

void log_write(const char *file, enum log_level level, const char *event,
               const char *format, ...)
{
    char line[LINE_MAX_SIZE];
    struct head head = {.level = level, .event = event};
    struct arguments arguments = {.is_lost = false};
    struct timespec now = {0};
    enum settings_log_format form;
    bool to_supervisor;
    bool is_kept = level <= LOG_INFO && log_recent_fields() != NULL;
    bool is_written;
    bool is_due;
    size_t size;

    ensure(level >= LOG_ERROR && level <= LOG_DEBUG);
    is_written = log_levels_want(level, file);
    if (!is_written && !is_kept) {
        return;
    }
    (void)clock_gettime(CLOCK_REALTIME, &now); /* this clock always exists */
    (void)pthread_mutex_lock(&logger.mutex);
    to_supervisor = logger.to_supervisor;
    is_written &= !to_supervisor || logger.is_level_chosen || level <= LOG_WARN;
    is_due = (is_written || is_kept) &&
             take_budget(event, now.tv_sec, &head.suppressed);
    form = logger.format;
    (void)pthread_mutex_unlock(&logger.mutex);
    if (is_due && is_kept) {
        struct arguments again = {.is_lost = false};

        va_start(again.list, format);
        keep_recent(&head, &now, format, &again);
        va_end(again.list);
    }
    if (!is_due || !is_written) {
        return;
    }
    head.time = timestamp_text(
        (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000, TIMESTAMP_US);
    va_start(arguments.list, format);
    size = form == SETTINGS_LOG_JSON
               ? put_json(line, &head, format, &arguments)
               : put_text(line, &head, format, arguments.list);
    va_end(arguments.list);
    line[size] = '\n';
    if (to_supervisor && tell_supervisor(event, line, size + 1)) {
        return;
    }
    log_output_put(line, size + 1);
}
