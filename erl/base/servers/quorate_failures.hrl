%% SPDX-License-Identifier: Apache-2.0
%% After this many failures in a row, a timer or an item of the outbox counts as failing. The health
%% checks see only the items that quorate_outbox_index has selected by the same number.
-define(FAILURES_MIN, 3).
