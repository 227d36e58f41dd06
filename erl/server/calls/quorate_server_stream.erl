%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The iterator of {@link quorate_server:stream/2}: reads the views of a module's servers in
%% the order of their keys, and wakes none.
%%
%% Its memory is bounded: it keeps one page of ids, and the values of one group of concurrent reads.
%% No process outlives a call, so it needs no cleanup.
-module(quorate_server_stream).

-export([new/2, next/1]).

-export_type([stream/0]).

-define(PAGE, 5000).
%% A group begins small, and grows while its values are small.
-define(GROUP_MIN, 4).
-define(GROUP_MAX, 256).
-define(GROUP_BYTES, 4194304).
-define(READ_MS, 5000).
%% Reads are repeated for this long, so that the election of a leader doesn't end a long iteration.
-define(RETRY_MS, 15000).
-define(PAUSE_MS, 100).

%% `after': the id after which the next page begins. `ids': the rest of the page. `group': how many
%% of them to read next. `read': values that have yet to be returned.
-record(stream, {module :: module(),
                 vsn :: non_neg_integer(),
                 scope :: binary(),
                 prefix :: binary(),
                 'after' :: quorate:id() | done,
                 ids = [] :: [quorate:id()],
                 group = ?GROUP_MIN :: pos_integer(),
                 read = [] :: [{quorate:id(), quorate:result(quorate_server_view:stored())}]}).

-opaque stream() :: #stream{}.

-spec new(term(), term()) -> {ok, stream()} | {error, quorate_server:reason()}.
new(Module, Options) ->
    case quorate_server_keys:range(Module, Options, #{}) of
        {ok, Prefix, #{'after' := After}} ->
            case quorate_server_view:vsn(Module) of
                {ok, Vsn} -> {ok, #stream{module = Module, vsn = Vsn, prefix = Prefix,
                                          'after' = After, scope = quorate_server_table:scope()}};
                {error, Reason} -> {error, Reason}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% @doc Returns a value that was read, and skips servers without a saved state. When none is left it
%% reads the next group, and when the page is used up it lists the next page.
-spec next(stream()) ->
          {binary(), {ok, term()} | {error, quorate_server:reason()}, stream()} | done
        | {error, quorate:reason()}.
next(#stream{read = [{_, {ok, #{value := undefined}}} | Rest]} = Stream) ->
    next(Stream#stream{read = Rest});
next(#stream{read = [{Id, Result} | Rest], module = Module, prefix = Prefix} = Stream) ->
    {_, Key} = split_binary(Id, byte_size(Prefix)),
    Address = #{id => Id, module => Module, key => Key, scope => Stream#stream.scope},
    {Key, case Result of
              {ok, Stored} -> quorate_server_view:of_stored(Address, Stream#stream.vsn, Stored);
              {error, Reason} -> {error, Reason}
          end, Stream#stream{read = Rest}};
next(#stream{ids = [_ | _] = Ids, group = Size} = Stream) ->
    Group = lists:sublist(Ids, Size),
    Read = read(Group),
    Fitting = ?GROUP_BYTES * length(Group) div erlang:external_size(Read),
    next(Stream#stream{ids = lists:nthtail(length(Group), Ids), read = Read,
                       group = max(?GROUP_MIN, lists:min([?GROUP_MAX, 4 * Size, Fitting]))});
next(#stream{'after' = done}) ->
    done;
next(#stream{prefix = Prefix, 'after' = After} = Stream) ->
    Options = #{prefix => Prefix, 'after' => After, limit => ?PAGE, consistency => linearizable},
    case retry(fun() -> quorate_client:sandboxes(Options) end) of
        {error, Reason} ->
            {error, Reason};
        Rows ->
            Ids = [Id || #{id := Id} <- Rows],
            next(Stream#stream{ids = Ids, 'after' = case length(Ids) < ?PAGE of
                                                        true -> done;
                                                        false -> lists:last(Ids)
                                                    end})
    end.

%% Internals

read(Ids) ->
    Caller = self(),
    Read = fun(Id) -> retry(fun() -> quorate_server_view:read(Id, ?READ_MS) end) end,
    Readers = [{Id, spawn_monitor(fun() -> Caller ! {self(), Read(Id)} end)} || Id <- Ids],
    [receive
         {Pid, Result} -> true = erlang:demonitor(Ref, [flush]), {Id, Result};
         {'DOWN', Ref, process, _, Reason} -> {Id, {error, {ended, Reason}}}
     end || {Id, {Pid, Ref}} <- Readers].

retry(Call) -> quorate_deadline:retry(Call, repeatable, ?PAUSE_MS, quorate_deadline:in(?RETRY_MS)).
