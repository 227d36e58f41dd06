%% SPDX-License-Identifier: Apache-2.0
%% Finds the files of an earlier release, which a job of test/jobs.config has built.
-module(upgrade_release).

-export([path/2, program/0, ebin/0, boot/2]).

-define(LAST, "0.13.0").

-spec path(Release :: string(), file:filename()) -> file:filename().
path(Release, Path) ->
    filename:join([quorate_ct:top(), "_build/upgrade", Release, "quorate", Path]).

%% These are of the last release.

-spec program() -> file:filename().
program() -> path(?LAST, "priv/quorate").

-spec ebin() -> file:filename().
ebin() -> path(?LAST, "ebin").

%% A node whose application has yet to start.
-spec boot(quorate_ct:context(), Name :: string()) -> quorate_ct:peer().
boot(Context, Name) -> ct_nodes:boot(Context, Name, #{ebin => ebin()}).
