/* SPDX-License-Identifier: Apache-2.0 */
#include "store/postgres/libpq.h"

#include "io/library.h"

struct libpq libpq;

static const struct library_function functions[] = {
    {"PQconninfoParse", &libpq.parse_url},
    {"PQconninfoFree", &libpq.free_url},
    {"PQconnectStartParams", &libpq.connect_start},
    {"PQreset", &libpq.reset},
    {"PQfinish", &libpq.finish},
    {"PQstatus", &libpq.status},
    {"PQerrorMessage", &libpq.error_message},
    {"PQsocket", &libpq.socket},
    {"PQsetnonblocking", &libpq.set_nonblocking},
    {"PQsetErrorVerbosity", &libpq.set_verbosity},
    {"PQsetNoticeReceiver", &libpq.set_notice_receiver},
    {"PQsendQueryParams", &libpq.send},
    {"PQflush", &libpq.flush},
    {"PQconsumeInput", &libpq.consume_input},
    {"PQisBusy", &libpq.is_busy},
    {"PQgetResult", &libpq.get_result},
    {"PQresultStatus", &libpq.result_status},
    {"PQresultErrorField", &libpq.error_field},
    {"PQntuples", &libpq.rows},
    {"PQnfields", &libpq.columns},
    {"PQgetvalue", &libpq.value},
    {"PQgetlength", &libpq.size},
    {"PQclear", &libpq.clear},
    {NULL, NULL},
};

int libpq_load(struct buf *error)
{
    static struct library library = {.name = "libpq",
                                     .package = "libpq5",
                                     .files = {"libpq.so.5"},
                                     .functions = functions};

    return library_load(&library, error);
}
