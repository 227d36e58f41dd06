%% SPDX-License-Identifier: Apache-2.0
%% Asserts that a wall-clock time is below a limit in the same unit. A case that fails through
%% this assertion alone is run once more, and no other case is (docs/testing.md).
-define(assertWithin(Limit, Took), test_time:within(Limit, Took, {?MODULE, ?LINE, ??Took})).
