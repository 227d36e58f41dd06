%% SPDX-License-Identifier: Apache-2.0
%% The cluster version that the program under test raises a cluster to.
-define(NEWEST_VERSION, 9).

%% Asserts that a wall-clock time is below a limit in the same unit. A case that fails through
%% this assertion alone is run once more, and no other case is (test/README.md).
-define(assertWithin(Limit, Took), test_time:within(Limit, Took, {?MODULE, ?LINE, ??Took})).

%% Evaluates an expression until it matches, and returns its value. For values that settle: a pause
%% of the machine rightly causes findings for a moment, such as no_quorum.
-define(awaitMatch(Pattern, Expression),
        quorate_ct:await(??Pattern, fun() ->
            case Expression of
                Pattern = Match__ -> {true, Match__};
                Other__ -> ct:log("~p", [Other__]), {last, Other__}
            end
        end)).
