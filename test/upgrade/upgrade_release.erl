%% SPDX-License-Identifier: Apache-2.0
%% Finds the files of an earlier release, which a job of test/jobs.config has built.
-module(upgrade_release).

-export([path/2]).

-spec path(Release :: string(), file:filename()) -> file:filename().
path(Release, Path) ->
    filename:join([quorate_ct:top(), "_build/upgrade", Release, "quorate", Path]).
