%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What OTP keeps for a process outside its state. The generator of `rand', the logger's
%% metadata and the label are carried. The rest can't be read whole, so its loss is reported as a
%% hint. This runs in that process, except for {@link of_machine/3}.
-module(quorate_tree_extras).

-export([first/1, labels/0, parts/2, put_labels/1, hints/1, of_machine/3]).

-export_type([labels/0]).

-type labels() :: [{label | {metadata, atom()}, term()}].

-define(KEY, '$quorate_tree_extras').
-define(LABEL, '$process_label').
%% Each supported release of OTP can continue these.
-define(ALGORITHMS, [exsss, exro928ss, exrop, exs1024s, exsp, exs64, exsplus, exs1024]).

%% @doc Notes what the next start will make again.
-spec first([ets:tid()]) -> ok.
first(Tables) ->
    case uncarried(Tables) of
        [] -> ok;
        Found -> _ = put(?KEY, lists:usort(Found ++ of_start())), ok
    end.

%% @doc Returns the label and metadata that the process has given itself.
-spec labels() -> labels().
labels() ->
    Metadata = [{{metadata, Key}, Value} || {Key, Value} <- quorate_origin:own_metadata()],
    case get(?LABEL) of
        undefined -> Metadata;
        {quorate_sandbox, _} -> Metadata;
        Label -> [{label, Label} | Metadata]
    end.

%% @doc Returns parts of a body, which a release that doesn't know them ignores. What `init' has set
%% may describe the node, so it isn't saved. Nor is a label with a handle, which could fail a save.
%% An adapter may hide a secret that the metadata has too, so with an adapter none is saved.
-spec parts(Rule :: term(), OfInit :: labels()) ->
          #{rand => rand:export_state() | atom(), labels => labels()}.
parts(Rule, OfInit) ->
    Allowed = case Rule of
                  {adapter, _} -> [Label || {label, _} = Label <- labels()];
                  _ -> labels()
              end,
    case [Label || Label <- Allowed -- OfInit, quorate_tree_terms:handles(Label) =:= []] of
        [] -> generator();
        Labels -> (generator())#{labels => Labels}
    end.

-spec put_labels(labels()) -> ok.
put_labels(Labels) ->
    _ = [put(?LABEL, Label) || {label, Label} <- Labels],
    logger:update_process_metadata(
      maps:from_list([{Key, Value} || {{metadata, Key}, Value} <- Labels])).

-spec hints([ets:tid()]) -> [quorate_tree_value:problem()].
hints(Tables) ->
    lists:usort([Hint || {Hint, _} <- uncarried(Tables) -- of_start()]
                ++ quorate_tree_muting:hints()).

%% @doc Compares the status of a state machine with its start, and with the hashes of the messages
%% with which the hook saw its timeouts begin.
-spec of_machine(quorate_tree_otp:machine(), module(), #{Type :: term() => integer()}) ->
          [quorate_tree_value:problem()].
of_machine(#{timeouts := Shown, count := Count, modules := Modules}, Module, Hashes) ->
    Altered = [Type || erlang:function_exported(Module, format_status, 1), {Type, Message} <- Shown,
                       #{Type := Hash} <- [Hashes], erlang:phash2(Message) =/= Hash],
    [{Reason, []} || {Reason, true} <- [{hidden_timeouts, length(Shown) - length(Altered) < Count},
                                        {callback_module, Modules =/= [Module]}]].

%% Internals

%% The argument for `rand:seed/1'. Nobody expects an unseeded generator to repeat its numbers.
generator() ->
    case {seed(), quorate_tree_waits_read:is_unseeded()} of
        {{carried, {Algorithm, _}}, true} -> #{rand => Algorithm};
        {{carried, Seed}, false} -> #{rand => Seed};
        _ -> #{}
    end.

of_start() ->
    case get(?KEY) of
        undefined -> [];
        Found -> Found
    end.

%% ETS doesn't tell the data that an heir would get.
uncarried(Tables) ->
    Heirs = [{{heir, [table, ets:info(Table, name)]}, {Table, Heir}}
             || Table <- Tables, Heir <- [ets:info(Table, heir)], is_pid(Heir)],
    case seed() of
        {other, Seed} -> [{{generator, []}, Seed} | Heirs];
        _ -> Heirs
    end.

seed() ->
    case rand:export_seed() of
        undefined ->
            none;
        {crypto, _} ->
            {other, crypto}; % it has no sequence to continue
        {Algorithm, _} = Seed ->
            case lists:member(Algorithm, ?ALGORITHMS) of
                true -> {carried, Seed};
                false -> {other, Seed}
            end
    end.
