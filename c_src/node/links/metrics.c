/* SPDX-License-Identifier: Apache-2.0 */
#include "node/links/internal.h"
#include "node/links/trust.h"
#include "node/shared/metric_read.h"

METRIC_READ(forbidden, node->counters.forbidden)
METRIC_READ(up, peers_link_count(node->links->peers))
METRIC_READ(accepted, peers_counters(node->links->peers)->accepted)
METRIC_READ(handshakes_failed,
            peers_counters(node->links->peers)->handshakes_failed)
METRIC_READ(closed, peers_counters(node->links->peers)->ended[PEERS_END_CLOSED])
METRIC_READ(silent, peers_counters(node->links->peers)->ended[PEERS_END_SILENT])
METRIC_READ(replaced,
            peers_counters(node->links->peers)->ended[PEERS_END_REPLACED])
METRIC_READ(for_input,
            peers_counters(node->links->peers)->ended[PEERS_END_INPUT])
METRIC_READ(for_unread,
            peers_counters(node->links->peers)->ended[PEERS_END_UNREAD])
METRIC_READ(for_memory,
            peers_counters(node->links->peers)->ended[PEERS_END_MEMORY])
METRIC_READ(for_credentials,
            peers_counters(node->links->peers)->ended[PEERS_END_CREDENTIALS])
METRIC_READ(plain, trust_count_links(node).plain)
METRIC_READ(stale, trust_count_links(node).stale)
METRIC_READ(revoked, node->links->revoked.count)
METRIC_READ(reload_failed, trust_reload_error(node) != NULL)
METRIC_READ(frames_in, peers_counters(node->links->peers)->frames_in)
METRIC_READ(bytes_out, peers_counters(node->links->peers)->frames_out_bytes)
METRIC_READ(dropped,
            node->counters.dropped_messages + node->counters.dropped_commands)

const struct metric links_metrics[] = {
    {"quorate_calls_forbidden_total", METRIC_COUNTER, METRIC_COUNT,
     "Calls and messages refused because the role of the sender does not "
     "allow them.",
     .read = read_forbidden},
    {"quorate_messages_dropped_total", METRIC_COUNTER, METRIC_COUNT,
     "Messages to members dropped from full queues; they are sent again.",
     .read = read_dropped},
    {"quorate_links", METRIC_GAUGE, METRIC_COUNT,
     "Established links to other nodes.", .read = read_up,
     .status = "links.up"},
    {"quorate_links_accepted_total", METRIC_COUNTER, METRIC_COUNT,
     "Accepted connections.", .read = read_accepted,
     .status = "links.accepted"},
    {"quorate_links_handshakes_failed_total", METRIC_COUNTER, METRIC_COUNT,
     "Failed handshakes, for example because of a different cookie.",
     .read = read_handshakes_failed, .status = "links.handshakes_failed"},
    {"quorate_links_closed_total", METRIC_COUNTER, METRIC_COUNT,
     "Links that the peer closed, or that broke.", .read = read_closed,
     .status = "links.closed"},
    {"quorate_links_silent_total", METRIC_COUNTER, METRIC_COUNT,
     "Links closed because nothing was received in time.", .read = read_silent,
     .status = "links.silent"},
    {"quorate_links_replaced_total", METRIC_COUNTER, METRIC_COUNT,
     "Links replaced by a newer one from the same node.", .read = read_replaced,
     .status = "links.replaced"},
    {"quorate_links_cut_for_input_total", METRIC_COUNTER, METRIC_COUNT,
     "Links closed because of invalid input from the peer.",
     .read = read_for_input, .status = "links.cut_for_input"},
    {"quorate_links_cut_for_unread_total", METRIC_COUNTER, METRIC_COUNT,
     "Links closed because the peer did not read its messages.",
     .read = read_for_unread, .status = "links.cut_for_unread"},
    {"quorate_links_cut_for_memory_total", METRIC_COUNTER, METRIC_COUNT,
     "Links closed for lack of memory.", .read = read_for_memory,
     .status = "links.cut_for_memory"},
    {"quorate_links_cut_for_credentials_total", METRIC_COUNTER, METRIC_COUNT,
     "Links closed because of a revoked certificate, or stale credentials.",
     .read = read_for_credentials},
    {"quorate_links_plain", METRIC_GAUGE, METRIC_COUNT,
     "Established links without TLS.", .read = read_plain},
    {"quorate_links_stale", METRIC_GAUGE, METRIC_COUNT,
     "Established links whose cookie or certificate would now be refused.",
     .read = read_stale},
    {"quorate_certificates_revoked", METRIC_GAUGE, METRIC_COUNT,
     "Revoked certificates that this member refuses.", .read = read_revoked},
    {"quorate_credentials_reload_failed", METRIC_GAUGE, METRIC_COUNT,
     "1 if the last reload of the cookies or the TLS files has failed.",
     .read = read_reload_failed},
    {"quorate_links_frames_received_total", METRIC_COUNTER, METRIC_COUNT,
     "Frames received over links.", .read = read_frames_in},
    {"quorate_links_sent_bytes_total", METRIC_COUNTER, METRIC_BYTES,
     "Bytes sent over links.", .read = read_bytes_out},
    {0},
};
