%% SPDX-License-Identifier: Apache-2.0
%% Finds the files of an earlier release, which a job of test/jobs.config has built, and attaches
%% its workers.
-module(upgrade_release).

-export([path/2, cordoned_worker/4]).

-spec path(Release :: string(), file:filename()) -> file:filename().
path(Release, Path) ->
    filename:join([quorate_ct:top(), "_build/upgrade", Release, "quorate", Path]).

%% Returns once the worker `New' knows of it. Until then, new servers get their options for jobs in
%% advance, and so could never move to the old worker.
-spec cordoned_worker(quorate_ct:context(), Release :: string(), quorate_ct:member(),
                      New :: quorate_ct:peer()) -> quorate_ct:peer().
cordoned_worker(Context, Release, Member, New) ->
    Node = quorate_ct:node(Context, "old", #{ebin => path(Release, "ebin")}),
    #{node := Name} = Old = quorate_ct:attach(Node, [Member], #{}),
    _ = quorate_ct:await_worker(New, Member, Old),
    ok = quorate_ct:call(New, quorate, cordon, [Name]),
    true = quorate_ct:await(known, fun() ->
        not quorate_ct:call(New, quorate_node_table, has_long_chains, [])
    end),
    Old.
