%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the debug information of the user's modules, which Mix and rebar3 keep in development.
%% It has the lines for a hint. It also shows a cure that hasn't run: a clause for the message of
%% `after_start' usually acts only if the restored state calls for it.
%%
%% A search follows the calls into all modules of the user's application. Nothing is run or loaded.
-module(quorate_tree_hint_source).

-export([place/3, leads_to/3, does/3]).

-export_type([action/0, place/0]).

-type action() :: work | read | pid | group_monitor | subscription | message | write | storage
                | table | registry | clock | monitor | child | none.
-type place() :: {File :: file:filename_all(), Lines :: [pos_integer()]}.
-type use() :: {call, {module() | local, atom(), arity()}, Line :: integer()} | {atom, atom()}.
%% The tags are those of its first two arguments, and `any' for a variable.
-type clause() :: {Line :: integer(), Tags :: [{ok, atom()} | any | other], [use()]}.
-type index() :: #{{atom(), arity()} => [clause()]}.

-record(search, {module :: module(),
                 action :: action(),
                 follows_messages :: boolean(), % to the server itself
                 seen = #{} :: #{term() => true}}).

-define(LINES_MAX, 3).
-define(FUNCTIONS_MAX, 500).
-define(OF_MESSAGES, [handle_info, handle_cast, handle_continue, event]).
-define(SENDS, [send, send_after, send_interval, start_timer, cast]).

%% @doc Returns where a callback does something, or else where its clause is.
-spec place(module(), quorate_tree_hint_text:callback() | none, action()) -> place() | none.
place(Module, Callback, Action) ->
    case read(Module) of
        {none, _} -> none;
        {File, none} -> {File, []};
        {File, Index} -> {File, lines(Callback, Index, #search{module = Module, action = Action,
                                                               follows_messages = false})}
    end.

-spec leads_to(module(), quorate_tree_hint_text:callback(), action()) -> boolean().
leads_to(Module, Callback, Action) ->
    search(clauses(Callback, index(Module)),
           #search{module = Module, action = Action, follows_messages = false}) =/= [].

%% @doc Returns whether the clauses for any of these messages lead to an action.
-spec does(module(), [quorate_tree_hint_text:callback()], action()) -> boolean() | unknown.
does(Module, Callbacks, Action) ->
    case read(Module) of
        {_, none} ->
            unknown;
        {_, Index} ->
            Clauses = [Clause || Callback <- Callbacks, Name <- [handle_info, event],
                                 Clause <- clauses(Callback#{name := Name}, Index)],
            search(Clauses, #search{module = Module, action = Action, follows_messages = true})
                =/= []
    end.

%% Internals: searching

lines(none, Index, Search) ->
    first(search(lists:append(maps:values(Index)), Search));
lines(Callback, Index, Search) ->
    Clauses = clauses(Callback, Index),
    case search(Clauses, Search) of
        [] -> first([Line || {Line, _, _} <- Clauses]);
        Lines -> first(Lines)
    end.

first(Lines) -> lists:sublist([Line || Line <- lists:usort(Lines), Line > 0], ?LINES_MAX).

%% A message without a clause of its own goes to one with a variable.
clauses(#{message := Tag} = Callback, Index) ->
    case matching({ok, Tag}, Callback, Index) of
        [] -> matching(any, Callback, Index);
        Own -> Own
    end;
clauses(#{name := Name}, Index) ->
    [Clause || {_, Clause} <- of_callback(Name, Index)].

matching(Tag, #{name := Name}, Index) ->
    [Clause || {Position, {_, Tags, _} = Clause} <- of_callback(Name, Index),
               lists:nth(Position, Tags) =:= Tag].

%% With the position of the message. Any function of three arguments may be a state.
of_callback(event, Index) ->
    [{2, Clause} || is_map_key({callback_mode, 0}, Index),
                    {{Name, Arity}, Clauses} <- maps:to_list(Index),
                    Arity =:= 3 orelse Name =:= handle_event, Clause <- Clauses];
of_callback(Name, Index) ->
    [{1, Clause} || {{Same, _}, Clauses} <- maps:to_list(Index), Same =:= Name, Clause <- Clauses].

%% Returns the lines of the server's own module that lead to the action.
search(Clauses, #search{module = Module} = Search) ->
    follow(uses(Module, Clauses, 0), Search).

uses(In, Clauses, Site) -> [{In, Use, Site} || {_, _, Uses} <- Clauses, Use <- Uses].

follow([], _) ->
    [];
follow(_, #search{seen = Seen}) when map_size(Seen) > ?FUNCTIONS_MAX ->
    [];
follow([{In, {call, {Given, Name, Arity}, Line}, From} | Rest], #search{module = Own} = Search) ->
    Module = resolve(Given, {Name, Arity}, In),
    Site = case In of Own -> Line; _ -> From end,
    case is_action(Search#search.action, Module, Name) of
        true -> [Site | follow(Rest, Search)];
        false -> enter({Module, Name, Arity}, Site, Rest, Search)
    end;
follow([{_, {atom, Tag}, Site} | Rest], #search{follows_messages = true, seen = Seen} = Search)
  when not is_map_key(Tag, Seen) ->
    Module = Search#search.module,
    Clauses = [Clause || Name <- ?OF_MESSAGES,
                         Clause <- matching({ok, Tag}, #{name => Name}, index(Module))],
    follow(uses(Module, Clauses, Site) ++ Rest, Search#search{seen = Seen#{Tag => true}});
follow([_ | Rest], Search) ->
    follow(Rest, Search).

%% Which clause of a callback is meant shows only in the message.
enter({Module, Name, Arity} = Function, Site, Rest, #search{module = Own, seen = Seen} = Search) ->
    Clauses = case is_map_key(Function, Seen) orelse lists:member(Name, ?OF_MESSAGES)
                  orelse not is_users(Module, Own) of
                  true -> [];
                  false -> maps:get({Name, Arity}, index(Module), [])
              end,
    follow(uses(Module, Clauses, Site) ++ Rest, Search#search{seen = Seen#{Function => true}}).

resolve(local, Function, In) ->
    case is_map_key(Function, index(In)) of
        true -> In;
        false -> erlang
    end;
resolve(Module, _, _) ->
    Module.

is_users(Own, Own) -> true;
is_users(Module, Own) ->
    not quorate_tree_outside:is_library(Module)
        andalso quorate_tree_outside:is_users_code(Module, Own).

is_action(Action, Module, Name) ->
    lists:any(fun({Modules, Prefixes}) ->
                      (Modules =:= any orelse lists:member(Module, Modules))
                          andalso has_prefix(atom_to_list(Name), Prefixes)
              end, functions(Action)).

has_prefix(Name, Prefixes) -> lists:any(fun(Prefix) -> lists:prefix(Prefix, Name) end, Prefixes).

%% The modules, and how the names of their functions begin.
functions(work) ->
    [{['Elixir.Task', 'Elixir.Task.Supervisor'], ["start", "async"]},
     {[erlang, proc_lib, 'Elixir.Process', 'Elixir.Kernel'], ["spawn"]}];
functions(read) ->
    [{[gen_server, gen_statem, rpc, erpc, quorate, 'Elixir.GenServer', 'Elixir.GenStateMachine',
       'Elixir.Quorate'], ["call"]},
     {['Elixir.Ecto.Repo.Queryable'], ["all", "one", "get", "aggregate", "exists", "reload"]},
     {['Elixir.Ecto.Adapters.SQL', 'Elixir.Postgrex', 'Elixir.MyXQL'], ["query"]},
     {['Elixir.Phoenix.Presence', 'Elixir.Phoenix.Tracker'], ["list", "get"]},
     {['Elixir.Req', 'Elixir.HTTPoison', 'Elixir.Tesla', 'Elixir.Finch', httpc, hackney],
      ["get", "post", "request"]},
     {['Elixir.Redix', eredis, epgsql], ["command", "pipeline", "q", "equery", "squery"]},
     {[ets, dets, mnesia, file, 'Elixir.File'], ["lookup", "select", "match", "read", "dirty_read",
                                                "tab2list", "consult"]},
     {['Elixir.Agent', pg, persistent_term], ["get"]}];
functions(pid) -> [{[erlang], ["self"]}];
functions(group_monitor) -> [{[pg], ["monitor"]}];
functions(subscription) ->
    [{[pg], ["join"]}, {['Elixir.Registry'], ["register"]}, {any, ["subscribe"]}];
functions(message) ->
    [{[erlang, 'Elixir.Process'], ["send"]}, {['Elixir.Registry'], ["dispatch"]},
     {[gen_server, gen_statem, gen_event, 'Elixir.GenServer', 'Elixir.Agent'], ["cast", "notify"]},
     {['Elixir.Phoenix.PubSub', 'Elixir.Phoenix.Channel.Server'], ["broadcast", "local"]}];
functions(write) ->
    [{['Elixir.Ecto.Repo.Schema', 'Elixir.Ecto.Repo.Queryable'], ["insert", "update", "delete"]}
     | functions(storage)];
functions(storage) ->
    [{[file, 'Elixir.File'], ["write", "open", "cp"]}, {[persistent_term], ["put"]}];
functions(table) -> [{[ets], ["insert", "update"]}];
functions(registry) -> [{['Elixir.Registry'], ["dispatch", "lookup", "whereis"]}];
functions(clock) -> [{[erlang, 'Elixir.System'], ["monotonic_time"]}];
functions(monitor) -> [{[erlang, 'Elixir.Process'], ["monitor"]}];
functions(child) -> [{any, ["start_child", "start_link"]}];
functions(none) -> [].

%% Internals: reading

index(Module) ->
    case read(Module) of
        {_, none} -> #{};
        {_, Index} -> Index
    end.

-spec read(module()) -> {file:filename_all() | none, index() | none}.
read(Module) ->
    Code = quorate_tree_hint_table:code(Module),
    case persistent_term:get({?MODULE, Module}, none) of
        {Code, Known} ->
            Known;
        _ ->
            Read = parse(Module, forms(Module, Code)),
            ok = persistent_term:put({?MODULE, Module}, {Code, Read}),
            Read
    end.

%% The file may have been compiled again since it was loaded.
forms(Module, Code) ->
    try
        {_, Beam, _} = code:get_object_code(Module),
        true = beam_lib:md5(Beam) =:= {ok, {Module, Code}} orelse not erlang:module_loaded(Module)
            orelse code:which(Module) =:= cover_compiled,
        {ok, {_, [{_, {_, Forms}}]}} = beam_lib:chunks(Beam, [abstract_code]),
        Forms
    catch
        _:_ -> none
    end.

parse(Module, none) ->
    try erlang:get_module_info(Module, compile) of
        Info -> {proplists:get_value(source, Info, none), none}
    catch
        error:badarg -> {none, none}
    end;
parse(_, Forms) ->
    {hd([File || {attribute, _, file, {File, _}} <- Forms] ++ [none]),
     maps:from_list([{{Name, Arity}, lists:map(fun clause/1, Clauses)}
                     || {function, _, Name, Arity, Clauses} <- Forms])}.

clause({clause, Anno, Args, _, Body}) ->
    {erl_anno:line(Anno), lists:map(fun tag/1, lists:sublist(Args ++ [none, none], 2)),
     lists:uniq(walk(Body))}.

tag({atom, _, Tag}) -> {ok, Tag};
tag({tuple, _, [{atom, _, Tag} | _]}) -> {ok, Tag};
tag({var, _, _}) -> any;
tag({match, _, {var, _, _}, Pattern}) -> tag(Pattern);
tag({match, _, Pattern, _}) -> tag(Pattern);
tag({map, _, Fields}) ->
    hd([{ok, Name} || {_, _, {atom, _, '__struct__'}, {atom, _, Name}} <- Fields] ++ [other]);
tag(_) -> other.

walk({call, Anno, {remote, _, {atom, _, Module}, {atom, _, Name}}, Args}) ->
    call({Module, Name}, Args, Anno);
walk({call, Anno, {atom, _, Name}, Args}) ->
    call({local, Name}, Args, Anno);
walk({op, Anno, '!', To, Message}) ->
    call({erlang, send}, [To, Message], Anno);
walk({'fun', Anno, {function, Name, Arity}}) ->
    [{call, {local, Name, Arity}, erl_anno:line(Anno)}];
walk({'fun', Anno, {function, {atom, _, Module}, {atom, _, Name}, {integer, _, Arity}}}) ->
    [{call, {Module, Name, Arity}, erl_anno:line(Anno)}];
walk({atom, _, Atom}) -> [{atom, Atom}];
walk(Tuple) when is_tuple(Tuple) -> walk(tuple_to_list(Tuple));
walk(List) when is_list(List) -> lists:flatmap(fun walk/1, List);
walk(_) -> [].

%% A message to the server itself is no effect, and hands out no pid. Nor does joining a group.
call({Module, Name}, Args, Anno) ->
    Others = [Arg || Arg <- Args, not is_self(Arg)],
    Call = {call, {Module, Name, length(Args)}, erl_anno:line(Anno)},
    case lists:member(Name, ?SENDS) andalso Others =/= Args andalso not is_self(lists:last(Args)) of
        true -> walk(Others);
        false when Module =:= pg -> [Call | walk(Others)];
        false -> [Call | walk(Args)]
    end.

is_self({call, _, {atom, _, self}, []}) -> true;
is_self({call, _, {remote, _, {atom, _, erlang}, {atom, _, self}}, []}) -> true;
is_self(_) -> false.
