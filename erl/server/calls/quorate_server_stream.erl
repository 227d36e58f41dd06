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

%% `group': how many servers to read next. `read': values that have yet to be returned.
-record(stream, {module :: module(),
                 vsn :: non_neg_integer(),
                 scope :: binary(),
                 prefix :: binary(),
                 pages :: quorate_pagination:pages(),
                 group = ?GROUP_MIN :: pos_integer(),
                 read = [] :: [{quorate:id(), quorate:result(quorate_server_view:stored())}]}).

-opaque stream() :: #stream{}.

-spec new(term(), term()) -> {ok, stream()} | {error, quorate_server:reason()}.
new(Module, Options) ->
    case quorate_server_keys:range(Module, Options, #{}) of
        {ok, Prefix, #{'after' := After, prefix := Listed}} ->
            case quorate_server_view:vsn(Module) of
                {ok, Vsn} ->
                    Range = #{prefix => Listed, limit => ?PAGE},
                    {ok, #stream{module = Module, vsn = Vsn, prefix = Prefix,
                                 pages = quorate_server_pages:new(Range, After, id),
                                 scope = quorate_server_table:scope()}};
                {error, Reason} ->
                    {error, Reason}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% @doc Returns a value that was read, and skips servers without a saved state. When none is left it
%% reads the next group.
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
next(#stream{pages = Before, group = Size} = Stream) ->
    case quorate_pagination:next(Size, Before) of
        {ok, Ids, Pages} ->
            Read = lists:zip(Ids, quorate_server_pages:concurrently(fun read/1, Ids)),
            Fitting = ?GROUP_BYTES * length(Ids) div erlang:external_size(Read),
            next(Stream#stream{pages = Pages, read = Read,
                               group = max(?GROUP_MIN,
                                           lists:min([?GROUP_MAX, 4 * Size, Fitting]))});
        DoneOrError ->
            DoneOrError
    end.

%% Internals

read(Id) -> quorate_server_pages:retry(fun() -> quorate_server_view:read(Id, ?READ_MS) end).
