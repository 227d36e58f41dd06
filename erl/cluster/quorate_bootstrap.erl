%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides how long a node with an empty disk waits for peers before it bootstraps a cluster.
%% During the wait it takes no lease, so it runs nothing and is not ready, and its calls wait.
%%
%% Discovery libraries usually start in the user's supervisor, after Quorate. So the wait counts
%% from the end of the node's boot. But that supervisor may be waiting for a call of Quorate, so
%% it also counts from the first call.
%%
%% With `peers' the wait can be long (quorate_peers), and the member has written its files by then.
%% So a further file says that the directory still counts as empty, if the node restarts.
-module(quorate_bootstrap).

-export([prepare/1, finish/1, new/2, caller_waits/2, step/3]).

-export_type([wait/0]).

%% Shorter than the timeout of a call.
-define(WAIT_MS, 3000).
%% A boot that takes longer, or a merge that keeps failing, prolongs the wait only so far.
-define(PROLONGED_MAX_MS, 30000).
-define(MARK, "awaits_peers").
-define(DISCOVERY, [{libcluster, 'Elixir.Cluster.Supervisor'}, {dns_cluster, 'Elixir.DNSCluster'}]).

-type wait() :: #{ms := pos_integer(), since := integer(), until := integer(),
                  has_caller := boolean()}.

%% @doc Returns the wait in ms; 0: none. Only a member that is about to bootstrap a cluster needs
%% one. Called before the member starts.
-spec prepare(quorate_app_settings:config()) -> non_neg_integer().
prepare(#{own := #{members := [], join := [], data_dir := Dir, settings := Options}} = Config) ->
    Setting = maps:get(bootstrap_wait, Config, default),
    Mark = filename:join(Dir, ?MARK),
    IsExempt = lists:member({"--found", "false"}, Options)
        orelse not quorate_data_dir:is_unused(Dir),
    IsMarked = filelib:is_regular(Mark),
    case IsExempt andalso not IsMarked of
        true -> 0;
        false when IsMarked; is_map_key(peers, Config) ->
            %% The start of the member reports a directory that can't be written.
            _ = filelib:ensure_dir(Mark),
            _ = file:write_file(Mark, <<>>, [sync]),
            max(1, maps:get(bootstrap_wait, Config, ?WAIT_MS));
        false when Setting =/= default -> Setting;
        false -> default_ms(lists:any(fun is_present/1, ?DISCOVERY))
    end;
prepare(_) ->
    0.

%% @doc Ends the wait: the node takes a lease.
-spec finish(file:filename_all()) -> ok.
finish(Dir) ->
    _ = file:delete(filename:join(Dir, ?MARK)),
    quorate_agent:bootstrap().

-spec new(Ms :: pos_integer(), Now :: integer()) -> wait().
new(Ms, Now) ->
    #{ms => Ms, since => Now, until => Now + Ms, has_caller => false}.

%% @doc A call waits for the end of the wait, so the boot no longer prolongs it.
-spec caller_waits(wait(), Now :: integer()) -> wait().
caller_waits(#{ms := Ms, until := Until} = Wait, Now) ->
    Wait#{has_caller := true, until := min(Until, Now + Ms)}.

%% @doc Returns `over', or the updated wait. `has_target': a connected node has a cluster that
%% this node is going to join.
-spec step(#{is_booting := boolean(), has_target := boolean()}, Now :: integer(), wait()) ->
          wait() | over.
step(_, Now, #{since := Since, ms := Ms}) when Now >= Since + Ms + ?PROLONGED_MAX_MS ->
    over;
step(#{is_booting := true}, Now, #{has_caller := false, ms := Ms} = Wait) ->
    Wait#{until := Now + Ms};
step(#{has_target := false}, Now, #{until := Until}) when Now >= Until ->
    over;
step(_, _, Wait) ->
    Wait.

%% Internals

default_ms(true) -> ?WAIT_MS;
default_ms(false) -> 0.

is_present({Application, Module}) ->
    code:which(Module) =/= non_existing
        orelse lists:keymember(Application, 1, application:loaded_applications())
        orelse code:where_is_file(atom_to_list(Application) ++ ".app") =/= non_existing.
