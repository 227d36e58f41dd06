%% SPDX-License-Identifier: Apache-2.0
%% A server in any number of versions, which load/2 compiles as the module `till'. Each version
%% counts in a tenth of the unit of the one before. So a conversion that is skipped or repeated
%% changes the number of euros.
-module(ct_till).

-export([load/1, load/2, start_link/1, child/1]).
-export([init/1, handle/3, code_change/3, machine/4]).

load(Vsn) -> load(Vsn, #{}).

%% `edit' changes the code, but not its version. `machine' makes it a gen_statem. `declared'
%% replaces its attribute `vsn'.
load(Vsn, Options) ->
    Callbacks =
        case Options of
            #{machine := true} ->
                ["callback_mode() -> handle_event_function.",
                 "init(_) -> {ok, open, ct_till:init(VSN)}.",
                 "handle_event(Type, Event, _, Data) -> ct_till:machine(VSN, Type, Event, Data).",
                 "code_change(Old, Name, Data, _) -> "
                 "{ok, Name, ct_till:code_change(VSN, Old, Data)}."];
            #{} ->
                ["init(_) -> {ok, ct_till:init(VSN)}.",
                 "handle_call(Request, From, State) -> "
                 "ct_till:handle(VSN, {Request, From}, State).",
                 "handle_cast(Request, State) -> "
                 "{noreply, element(3, ct_till:handle(VSN, {Request, none}, State))}.",
                 "handle_info(Request, State) -> handle_cast(Request, State)."]
                ++ ["code_change(Old, State, _) -> {ok, ct_till:code_change(VSN, Old, State)}."
                    || maps:get(code_change, Options, true)]
        end,
    Edit = lists:concat(["edit() -> ", maps:get(edit, Options, 0), "."]),
    Declared = maps:get(declared, Options, ["-vsn(VSN)."]),
    Forms = [form(Text, Vsn) || Text <- ["-module(till)." | Declared] ++ [Edit | Callbacks]],
    {ok, till, Beam} = compile:forms(Forms, [export_all]),
    _ = code:purge(till),
    {module, till} = code:load_binary(till, "till", Beam),
    ok.

form(Text, Vsn) ->
    Source = lists:flatten(string:replace(Text, "VSN", integer_to_list(Vsn), all)),
    {ok, Tokens, _} = erl_scan:string(Source),
    {ok, Form} = erl_parse:parse_form(Tokens),
    Form.

child(Id) -> #{id => till, start => {?MODULE, start_link, [Id]}, restart => transient}.

start_link(Id) ->
    Behaviour = case erlang:function_exported(till, callback_mode, 0) of
                    true -> gen_statem;
                    false -> gen_server
                end,
    Behaviour:start_link({via, quorate_tree, Id}, till, [], []).

init(Vsn) -> #{credit => 0, first => Vsn, conversions => [], poll => none}.

handle(Vsn, {{add, Euros}, _}, #{credit := Credit} = State) ->
    {reply, ok, State#{credit := Credit + Euros * unit(Vsn)}};
handle(Vsn, {euros, _}, #{credit := Credit} = State) ->
    {reply, Credit / unit(Vsn), State};
handle(Vsn, {history, _}, State) ->
    {reply, (maps:with([first, conversions], State))#{vsn => Vsn}, State};
handle(_, {{run, Fun}, _}, State) ->
    {reply, Fun(), State};
handle(_, {pid, _}, State) ->
    {reply, self(), State};
handle(_, {{timer, Ms, Message}, _}, State) ->
    {reply, is_reference(erlang:send_after(Ms, self(), Message)), State};
%% A long poll, which only `release' answers.
handle(_, {poll, From}, State) ->
    {noreply, State#{poll := From}};
handle(_, {is_polled, _}, #{poll := From} = State) ->
    {reply, From =/= none, State};
handle(_, {release, _}, #{poll := From} = State) ->
    _ = From =:= none orelse gen_server:reply(From, released),
    {reply, ok, State#{poll := none}};
handle(_, {close, none}, _) ->
    exit(normal);
handle(Vsn, {close, _}, #{credit := Credit} = State) ->
    {stop, normal, {paid, Credit / unit(Vsn)}, State}.

machine(Vsn, {call, From}, Request, Data) ->
    {reply, Reply, Next} = handle(Vsn, {Request, From}, Data),
    {keep_state, Next, [{reply, From, Reply}]}.

code_change(Vsn, {down, Old}, State) ->
    code_change(Old, Vsn, State);
code_change(Vsn, Old, State) when Old =:= undefined; Old =:= "1"; Old =:= $1 ->
    (code_change(Vsn, 1, State))#{conversions := [{Old, Vsn}]};
code_change(Vsn, Old, #{credit := Credit, conversions := Before} = State) ->
    State#{credit := Credit * unit(Vsn) div unit(Old), conversions := Before ++ [{Old, Vsn}]}.

unit(0) -> 1;
unit(Vsn) -> 10 * unit(Vsn - 1).
