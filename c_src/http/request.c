/* SPDX-License-Identifier: Apache-2.0 */
#include "http/request.h"

#include "base/ascii.h"
#include "base/ensure.h"
#include "base/numbers.h"

#include <string.h>

enum {
    STATUS_BAD_REQUEST = 400,
    STATUS_METHOD_NOT_ALLOWED = 405,
    STATUS_CONTENT_TOO_LARGE = 413,
    STATUS_TARGET_TOO_LONG = 414,
    STATUS_HEAD_TOO_LARGE = 431,
    STATUS_VERSION = 505,
};

/* Compares without regard to case. `text` must be lower case. */
static bool is_text(const char *data, size_t size, const char *text)
{
    if (size != strlen(text)) {
        return false;
    }
    for (size_t i = 0; i < size; i++) {
        if (ascii_lower((uint8_t)data[i]) != (uint8_t)text[i]) {
            return false;
        }
    }
    return true;
}

/* --- Callbacks of llhttp: another result than 0 ends the parsing ---------- */

static int refuse(struct http_request *request, unsigned status)
{
    request->refusal = status;
    return HPE_USER;
}

static int on_target(llhttp_t *parser, const char *at, size_t size)
{
    struct http_request *request = (struct http_request *)parser->data;

    if (size > HTTP_TARGET_SIZE_MAX - (size_t)request->target_size) {
        return refuse(request, STATUS_TARGET_TOO_LONG);
    }
    memcpy(request->target + request->target_size, at, size);
    request->target_size = (uint16_t)(request->target_size + size);
    return 0;
}

/* Only short names matter. Longer ones fill the array, and match none of
 * them. */
static int on_field(llhttp_t *parser, const char *at, size_t size)
{
    struct http_request *request = (struct http_request *)parser->data;
    size_t room = sizeof(request->field) - request->field_size;

    size = size_min(size, room);
    memcpy(request->field + request->field_size, at, size);
    request->field_size = (uint8_t)(request->field_size + size);
    return 0;
}

static bool is_authorization(const struct http_request *request)
{
    return is_text(request->field, request->field_size, "authorization");
}

static bool is_host(const struct http_request *request)
{
    return is_text(request->field, request->field_size, "host");
}

static int on_value(llhttp_t *parser, const char *at, size_t size)
{
    struct http_request *request = (struct http_request *)parser->data;

    if (is_host(request)) {
        size = size_min(size, sizeof(request->host) - request->host_size);
        memcpy(request->host + request->host_size, at, size);
        request->host_size = (uint8_t)(request->host_size + size);
    }
    if (!is_authorization(request)) {
        return 0;
    }
    /* With two of them it would be unclear which one counts. */
    if (request->has_authorization) {
        return refuse(request, STATUS_BAD_REQUEST);
    }
    if (size >
        HTTP_AUTHORIZATION_SIZE_MAX - (size_t)request->authorization_size) {
        return refuse(request, STATUS_HEAD_TOO_LARGE);
    }
    memcpy(request->authorization + request->authorization_size, at, size);
    request->authorization_size =
        (uint16_t)(request->authorization_size + size);
    return 0;
}

static int on_value_end(llhttp_t *parser)
{
    struct http_request *request = (struct http_request *)parser->data;

    request->has_authorization =
        request->has_authorization || is_authorization(request);
    if (is_host(request) && request->host_count < 2) {
        request->host_count++;
    }
    request->field_size = 0;
    return 0;
}

static int on_head_end(llhttp_t *parser)
{
    struct http_request *request = (struct http_request *)parser->data;
    bool has_body = parser->content_length > 0 ||
                    (parser->flags & (F_CHUNKED | F_TRANSFER_ENCODING)) != 0;

    request->is_head = parser->method == HTTP_HEAD;
    if (parser->http_major != 1) {
        return refuse(request, STATUS_VERSION);
    }
    if (parser->method != HTTP_GET && parser->method != HTTP_HEAD) {
        return refuse(request, STATUS_METHOD_NOT_ALLOWED);
    }
    if (has_body) {
        return refuse(request, STATUS_CONTENT_TOO_LARGE);
    }
    request->is_whole = true;
    request->is_kept_alive = llhttp_should_keep_alive(parser) != 0;
    /* Whatever follows is the next request: upgrades are ignored. */
    return HPE_PAUSED;
}

static const llhttp_settings_t callbacks = {
    .on_url = on_target,
    .on_header_field = on_field,
    .on_header_value = on_value,
    .on_header_value_complete = on_value_end,
    .on_headers_complete = on_head_end,
};

/* --- Reading -------------------------------------------------------------- */

void http_request_init(struct http_request *request)
{
    /* The arrays need no reset, since their sizes are 0. */
    memset(request, 0, offsetof(struct http_request, field));
    llhttp_init(&request->parser, HTTP_REQUEST, &callbacks);
    request->parser.data = request;
}

static bool needs_input(const struct http_request *request)
{
    return !request->is_whole && request->refusal == 0;
}

static void parse(struct http_request *request, const char *data, size_t size)
{
    if (llhttp_execute(&request->parser, data, size) != HPE_OK &&
        needs_input(request)) {
        request->refusal = STATUS_BAD_REQUEST;
    }
}

/* The versions of llhttp disagree about the following input, so it never
 * reaches them. A lone CR and a folded line are refused, since a proxy may read
 * other fields in them. A bare LF and a target with UTF-8, as `nc` and `curl`
 * send them, are rewritten. */
static void read_byte(struct http_request *request, uint8_t byte)
{
    static const char hex[] = "0123456789ABCDEF";
    uint8_t last = request->last_byte;

    request->last_byte = byte;
    if ((last == '\r' && byte != '\n') ||
        (last == '\n' && (byte == ' ' || byte == '\t'))) {
        request->refusal = STATUS_BAD_REQUEST;
    } else if (byte == '\n') {
        request->is_in_fields = request->target_size > 0;
        parse(request, "\r\n", 2);
    } else if (byte >= 0x80 && !request->is_in_fields) {
        parse(request, (const char[]){'%', hex[byte / 16], hex[byte % 16]}, 3);
    } else if (byte != '\r') {
        parse(request, (const char *)&byte, 1);
    }
}

size_t http_request_read(struct http_request *request, struct bytes input)
{
    size_t size = 0;

    ensure(needs_input(request));
    while (size < input.size && needs_input(request)) {
        read_byte(request, input.data[size++]);
        request->head_size++;
        if (request->head_size == HTTP_HEAD_SIZE_MAX && needs_input(request)) {
            request->refusal = STATUS_HEAD_TOO_LARGE;
        }
    }
    return size;
}

/* --- Parts of the request ------------------------------------------------- */

/* Returns the size of "http://HOST", which a client sends if it takes this
 * server for a proxy. */
static size_t authority_size(const char *target, size_t size)
{
    static const char *const schemes[] = {"http://", "https://"};

    for (size_t i = 0; i < sizeof(schemes) / sizeof(schemes[0]); i++) {
        size_t at = strlen(schemes[i]);

        if (size >= at && is_text(target, at, schemes[i])) {
            while (at < size && target[at] != '/' && target[at] != '?') {
                at++;
            }
            return at;
        }
    }
    return 0;
}

struct bytes http_request_path(const struct http_request *request)
{
    size_t at = authority_size(request->target, request->target_size);
    const char *begin = request->target + at;
    size_t size = request->target_size - at;
    const char *query = memchr(begin, '?', size);

    return bytes_of(begin, query == NULL ? size : (size_t)(query - begin));
}

/* Finds the next parameter of this name after *at, which is at a separator, or
 * NULL at the end. */
static bool next_parameter(const struct http_request *request, const char **at,
                           const char *name, struct bytes *ret_value)
{
    const char *end = request->target + request->target_size;

    while (*at != NULL) {
        const char *begin = *at + 1;
        const char *equals;
        const char *stop;

        *at = memchr(begin, '&', (size_t)(end - begin));
        stop = *at == NULL ? end : *at;
        equals = memchr(begin, '=', (size_t)(stop - begin));
        equals = equals == NULL ? stop : equals;
        if (bytes_is(bytes_of(begin, (size_t)(equals - begin)), name)) {
            equals += equals != stop;
            *ret_value = bytes_of(equals, (size_t)(stop - equals));
            return true;
        }
    }
    return false;
}

bool http_request_query(const struct http_request *request, const char *name,
                        struct bytes *ret_value)
{
    const char *at = memchr(request->target, '?', request->target_size);
    struct bytes unused;

    return next_parameter(request, &at, name,
                          ret_value == NULL ? &unused : ret_value);
}

static int hex_value(uint8_t digit)
{
    return ascii_hex_value(ascii_lower(digit));
}

/* Decodes %XX and `+`. Returns the size, which is at most that of `value`. */
static size_t decode(struct bytes value, char *ret_text)
{
    size_t size = 0;

    for (size_t i = 0; i < value.size; i++) {
        int byte = value.data[i] == '+' ? ' ' : value.data[i];

        if (byte == '%' && i + 2 < value.size &&
            hex_value(value.data[i + 1]) >= 0 &&
            hex_value(value.data[i + 2]) >= 0) {
            byte = hex_value(value.data[i + 1]) * 16 +
                   hex_value(value.data[i + 2]);
            i += 2;
        }
        ret_text[size++] = (char)byte;
    }
    return size;
}

struct bytes http_request_value(const struct http_request *request,
                                const char *name,
                                char room[HTTP_TARGET_SIZE_MAX])
{
    struct bytes value;

    return http_request_query(request, name, &value)
               ? bytes_of(room, decode(value, room))
               : bytes_of(NULL, 0);
}

bool http_request_number(const struct http_request *request, const char *name,
                         uint64_t min, uint64_t max, uint64_t *number)
{
    struct bytes digits;
    uint64_t value = 0;

    if (!http_request_query(request, name, &digits) || digits.size == 0) {
        return true;
    }
    for (size_t i = 0; i < digits.size; i++) {
        uint64_t digit = (uint64_t)digits.data[i] - '0';

        if (digit > 9 || !u64_add_digit(&value, digit)) {
            return false;
        }
    }
    if (value < min || value > max) {
        return false;
    }
    *number = value;
    return true;
}

bool http_request_lists(const struct http_request *request, const char *name,
                        const char *item)
{
    const char *at = memchr(request->target, '?', request->target_size);
    char text[HTTP_TARGET_SIZE_MAX];
    struct bytes value;

    while (next_parameter(request, &at, name, &value)) {
        size_t size = decode(value, text);
        size_t begin = 0;

        for (size_t i = 0; i <= size; i++) {
            if (i < size && text[i] != ',' && text[i] != ' ') {
                continue;
            }
            if (bytes_is(bytes_of(text + begin, i - begin), item)) {
                return true;
            }
            begin = i + 1;
        }
    }
    return false;
}

struct bytes http_request_token(const struct http_request *request)
{
    static const char scheme[] = "bearer ";
    const char *text = request->authorization;
    size_t size = request->authorization_size;
    size_t at = sizeof(scheme) - 1;

    if (size < at || !is_text(text, at, scheme)) {
        return bytes_of(NULL, 0);
    }
    while (at < size && text[at] == ' ') {
        at++;
    }
    while (size > at && (text[size - 1] == ' ' || text[size - 1] == '\t')) {
        size--;
    }
    return bytes_of(text + at, size - at);
}

static bool has_only(const char *text, size_t size, const char *characters)
{
    for (size_t i = 0; i < size; i++) {
        if (text[i] == '\0' || strchr(characters, text[i]) == NULL) {
            return false;
        }
    }
    return true;
}

bool http_request_names_host(const struct http_request *request)
{
    const char *host = request->host;
    size_t size = request->host_size;
    size_t end = size;

    if (request->host_count != 1 || size == sizeof(request->host)) {
        return request->host_count != 0;
    }
    while (end > 0 && has_only(host + end - 1, 1, "0123456789")) {
        end--;
    }
    if (end > 0 && host[end - 1] == ':') {
        size = end - 1; /* without the port */
    }
    if (size > 2 && host[0] == '[' && host[size - 1] == ']') {
        return !has_only(host + 1, size - 2, "0123456789abcdefABCDEF:.");
    }
    /* Browsers take digits and dots for an address, and never look them up. */
    return !is_text(host, size, "localhost") &&
           !has_only(host, size, "0123456789.");
}
