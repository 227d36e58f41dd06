/* SPDX-License-Identifier: Apache-2.0
 * The collector that gets the spans, as the settings or the variables of
 * OpenTelemetry name it. Its URL and headers may be secrets: no error text has
 * them. */
#ifndef QUORATE_NODE_TRACING_COLLECTOR_H
#define QUORATE_NODE_TRACING_COLLECTOR_H

#include "base/buf.h"
#include "outbound/sender.h"
#include "settings/settings.h"

enum { COLLECTOR_HEADERS_MAX = 16 };
enum { COLLECTOR_CA, COLLECTOR_CERT, COLLECTOR_KEY, COLLECTOR_FILES };

struct collector {
    bool is_from_environment;
    bool is_other_protocol; /* the environment asks for another than JSON */
    struct buf url;         /* ends with a 0; empty: there is no collector */
    struct buf headers;     /* each ends with a 0 */
    const char *header_list[COLLECTOR_HEADERS_MAX + 1];
    char files[COLLECTOR_FILES][SETTINGS_PATH_SIZE_MAX + 1];
    struct sender_config config; /* borrows from the above and the settings */
};

/* Reads and checks the address. An error has a sentence in `error`. The result
 * must be closed in either case. */
[[nodiscard]] int collector_read(const struct settings *settings,
                                 struct collector *ret_collector,
                                 struct buf *error);
void collector_close(struct collector *collector);

/* Appends the attributes of OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES, as
 * otlp.h wants them. False: the latter is invalid, and is left out. */
bool collector_put_resource(struct buf *resource);

#endif
