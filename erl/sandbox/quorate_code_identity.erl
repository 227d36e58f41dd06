%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A number for the code of this node, which is the same on all nodes of one release. Version
%% numbers would not do, because many projects deploy without raising them.
%%
%% Nodes load modules at different times, so the modules that are only in the code path count too.
%% Reading them takes a moment, so that happens once, at the first use; a later hot load is ignored.
-module(quorate_code_identity).

-export([get/0]).

-export_type([code/0]).

-type code() :: non_neg_integer().

-define(CALLBACKS, [{init, 1}, {start_link, 1}, {restore, 2}]).

-spec get() -> code().
get() ->
    case persistent_term:get(?MODULE, none) of
        none ->
            Ref = erlang:monitor(process, spawn(fun compute_alone/0)),
            receive {'DOWN', Ref, _, _, _} -> persistent_term:get(?MODULE) end;
        Code ->
            Code
    end.

%% Internals

%% Thousands of servers may ask at once. The registered name is the lock.
compute_alone() ->
    try register(?MODULE, self()) of
        true ->
            case persistent_term:get(?MODULE, none) of
                none -> persistent_term:put(?MODULE, compute());
                _ -> ok
            end
    catch
        error:badarg ->
            Ref = erlang:monitor(process, ?MODULE),
            receive {'DOWN', Ref, _, _, _} -> compute_alone() end
    end.

compute() ->
    Skipped = skipped_paths(),
    Sums = [checksum(Module) || Module <- code:all_available(), counts(Module, Skipped)],
    Rest = {erlang:system_info(version), application:get_key(quorate, vsn),
            quorate_tree_config:rules()},
    <<Code:56, _/binary>> = erlang:md5([<<(erlang:phash2(Rest)):32>> | lists:sort(Sums)]),
    Code.

%% The versions of Quorate and OTP stand for their modules. But a release has the user's
%% applications beside those of OTP; it lacks the file OTP_VERSION.
skipped_paths() ->
    Mark = filename:join([code:root_dir(), releases, erlang:system_info(otp_release),
                          "OTP_VERSION"]),
    Own = filename:join(filename:dirname(code:which(?MODULE)), "quorate"),
    case filelib:is_file(Mark) of
        true -> [Own, code:lib_dir() ++ "/"];
        false -> [Own]
    end.

%% Scripts define servers without files. Other such modules are generated, and differ between nodes.
counts({Name, File, IsLoaded}, Skipped) when is_list(File) ->
    case IsLoaded andalso not lists:suffix(".beam", File) of
        true -> ?CALLBACKS -- info(Name, exports) =/= ?CALLBACKS;
        false -> not lists:any(fun(Dir) -> lists:prefix(Dir, File) end, Skipped)
    end;
counts(_, _) ->
    false.

%% A module's MD5 doesn't cover its attributes, and `vsn' alone decides whether a tree starts.
checksum({Name, _, true}) ->
    with_vsn(info(Name, md5), info(Name, attributes));
checksum({_, File, false}) ->
    case {beam_lib:md5(File), beam_lib:chunks(File, [attributes])} of
        {{ok, {_, Sum}}, {ok, {_, [{_, Attributes}]}}} -> with_vsn(Sum, Attributes);
        {{ok, {_, Sum}}, _} -> with_vsn(Sum, []);
        {{error, _, _}, _} -> []
    end.

with_vsn(Sum, Attributes) -> [Sum, <<(erlang:phash2(proplists:get_value(vsn, Attributes))):32>>].

info(Name, Key) ->
    try erlang:get_module_info(list_to_existing_atom(Name), Key)
    catch error:badarg -> [] % it has just been deleted
    end.
