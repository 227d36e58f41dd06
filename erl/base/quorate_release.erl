%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The releases of this node: one for each application in the setting `releases'. They are
%% read once, at the start, since one virtual machine has one release.
-module(quorate_release).

-export([settings/1, load/1, offer/0, schema/1, server_vsn/2, lacks/2, modules_of/1, check/2]).

-export_type([settings/0]).

-type settings() :: #{atom() => #{schema := non_neg_integer(), check => {module(), atom()}}}.

%% The limits of c_src/registry/release_limits.h.
-define(APPS_MAX, 16).
-define(TEXT_MAX, 63).
-define(SERVERS_MAX, 64).
-define(NUMBER_MAX, 16#ffffffff).
-define(CHECK_MS, 3000).

%% @doc Checks the setting: a list or a map of applications, each with options or without.
-spec settings(term()) -> {ok, settings()} | {error, string()}.
settings(Given) ->
    try maps:from_list([app(Each) || Each <- elements(Given)]) of
        Apps when map_size(Apps) =< ?APPS_MAX -> {ok, Apps};
        _ -> {error, text("releases has more than ~b applications", [?APPS_MAX])}
    catch
        throw:{invalid, Text} -> {error, Text}
    end.

%% @doc Loads the modules of these applications, and describes their releases.
-spec load(settings()) -> ok.
load(Apps) ->
    Described = [{App, Options, describe(App, Options)} || {App, Options} <- maps:to_list(Apps)],
    Offer = << <<Bytes/binary>> || {_, _, {Bytes, _}} <- Described>>,
    ByName = maps:from_list([{atom_to_binary(App), with_modules(App, Options#{servers => Servers})}
                             || {App, Options, {_, Servers}} <- Described]),
    persistent_term:put(?MODULE, {Offer, ByName}).

%% @doc Returns the key for `attach', in the form of c_src/registry/releases.h.
-spec offer() -> #{releases => binary()}.
offer() ->
    case persistent_term:get(?MODULE, {<<>>, #{}}) of
        {<<>>, _} -> #{};
        {Offer, _} -> #{releases => Offer}
    end.

%% @doc Returns `none' if this node has no release of the application.
-spec schema(binary()) -> non_neg_integer() | none.
schema(App) -> maps:get(schema, options(App), none).

%% @doc Returns the `vsn' of the server with this id, or `none' if this node's release lacks it.
-spec server_vsn(App :: binary(), quorate:id()) -> non_neg_integer() | none.
server_vsn(App, Id) ->
    [Name | _] = binary:split(Id, <<"/">>),
    maps:get(erlang:crc32(Name), maps:get(servers, options(App), #{}), none).

%% @doc Returns whether this node has a release of the application, and the module is no part of it.
-spec lacks(atom(), module()) -> boolean().
lacks(App, Module) ->
    case options(atom_to_binary(App)) of
        #{modules := Modules} -> not is_map_key(Module, Modules);
        #{} -> false
    end.

-spec modules_of(App :: binary()) -> [module()].
modules_of(App) -> maps:keys(maps:get(modules, options(App), #{})).

%% @doc Runs the user's check, which may crash, hang or fill the memory.
-spec check(binary(), Deployment :: pos_integer()) -> ok | {error, binary()}.
check(App, Deployment) ->
    case options(App) of
        #{check := {Module, Function}} ->
            Argument = #{app => binary_to_existing_atom(App), deployment => Deployment},
            Call = fun() -> try Module:Function(Argument) catch _:R -> exit({crashed, R}) end end,
            case quorate_bounded:run(Call, ?CHECK_MS, [limit_heap]) of
                {ok, ok} -> ok;
                {ok, {error, Reason}} -> failed(Reason);
                {ok, Other} -> failed({bad_return, Other});
                {exit, Reason} -> failed(Reason);
                timeout -> failed(timeout)
            end;
        #{} ->
            ok
    end.

%% Internals: the setting

options(App) -> maps:get(App, element(2, persistent_term:get(?MODULE, {<<>>, #{}})), #{}).

failed(Reason) ->
    {error, unicode:characters_to_binary(io_lib:format("~0tP", [quorate_redact:term(Reason), 8],
                                                       [{chars_limit, 60}]))}.

elements(#{} = Apps) -> maps:to_list(Apps);
elements(App) when is_atom(App) -> [App];
elements(Apps) when length(Apps) >= 0 -> Apps;
elements(Other) -> invalid("releases is a list of applications, not ~0tp", [Other]).

app({App, Given}) when is_atom(App) ->
    Name = atom_to_binary(App),
    Name =:= printable(Name) orelse
        invalid("the application ~0tp in releases needs a name of at most ~b ASCII characters",
                [App, ?TEXT_MAX]),
    case quorate_input:map(Given) of
        #{} = Options -> {App, maps:fold(fun option/3, #{schema => 0}, Options)};
        _ -> invalid("the options of ~0tp in releases are a map, not ~0tp", [App, Given])
    end;
app(App) when is_atom(App) ->
    app({App, #{}});
app(Other) ->
    invalid("releases has ~0tp; name an application by its atom", [Other]).

option(_, nil, Options) ->
    Options;
option(schema, Schema, Options) when is_integer(Schema), Schema >= 0, Schema =< ?NUMBER_MAX ->
    Options#{schema => Schema};
option(check, {Module, Function} = Check, Options) when is_atom(Module), is_atom(Function) ->
    Options#{check => Check};
option(Key, Value, _) ->
    invalid("releases has ~0tp => ~0tp; the options are schema, an integer from 0, and check, "
            "{Module, Function}", [Key, Value]).

-spec invalid(string(), [term()]) -> no_return().
invalid(Format, Args) -> throw({invalid, text(Format, Args)}).

text(Format, Args) -> lists:flatten(io_lib:format("quorate: " ++ Format, Args)).

%% Internals: a release

printable(<<>>) ->
    <<"_">>;
printable(Text) ->
    << <<(if C > $\s, C =< $~ -> C; true -> $_ end)>>
       || <<C>> <= binary:part(Text, 0, min(?TEXT_MAX, byte_size(Text)))>>.

%% A release with a digest of zeros gets no sandboxes, and becomes a health finding. Also returns
%% the `vsn' of each server, by the hash of its name.
describe(App, #{schema := Schema}) ->
    _ = application:load(App),
    Vsn = case application:get_key(App, vsn) of
              {ok, Text} -> printable(unicode:characters_to_binary(Text));
              undefined -> <<"unknown">>
          end,
    {Digest, Listed, Servers} =
        try
            Modules = modules(App),
            Sums = << <<(Module:module_info(md5))/binary>> || Module <- Modules>>,
            All = [server(Module) || Module <- Modules, is_server(Module)],
            Versions = listed(All),
            {erlang:md5([Vsn, 0, <<Schema:32>>, Sums, Versions]), Versions, All}
        catch
            throw:{incomplete, Why} ->
                logger:error("quorate: this node gets no sandboxes of application ~ts, because ~ts",
                             [App, Why]),
                {<<0:128>>, <<>>, []}
        end,
    {iolist_to_binary([block(atom_to_binary(App)), block(Vsn), Digest, <<Schema:32>>,
                       block(Listed)]),
     maps:from_list([{Name, Reads} || {Name, Reads, _} <- Servers])}.

block(Bytes) -> [<<(byte_size(Bytes)):32>>, Bytes].

with_modules(App, Options) ->
    case application:get_key(App, modules) of
        {ok, Modules} -> Options#{modules => maps:from_keys(Modules, [])};
        undefined -> Options
    end.

modules(App) ->
    case application:get_key(App, modules) of
        {ok, Modules} ->
            case code:ensure_modules_loaded(Modules) of
                ok -> lists:sort(Modules);
                {error, Missing} -> incomplete("it can't load the modules ~0tP", [Missing, 20])
            end;
        undefined ->
            incomplete("there is no such application; correct the setting releases", [])
    end.

-spec incomplete(string(), [term()]) -> no_return().
incomplete(Format, Args) -> throw({incomplete, io_lib:format(Format, Args)}).

%% The members get the `vsn' that each server writes, since only that decides whether a rollback
%% can keep the writes. A server that isn't listed counts as version 1.
listed(Servers) ->
    All = [{Name, Writes} || {Name, _, Writes} <- Servers],
    Listed = case length(All) > ?SERVERS_MAX of
                 true -> [Server || {_, Vsn} = Server <- All, Vsn =/= 1];
                 false -> All
             end,
    length(Listed) =< ?SERVERS_MAX
        orelse incomplete("more than ~b of its servers have a vsn", [?SERVERS_MAX]),
    << <<Name:32, Vsn:32>> || {Name, Vsn} <- Listed>>.

is_server(Module) ->
    [] =/= [Name || {Key, Names} <- Module:module_info(attributes),
                    Key =:= behaviour orelse Key =:= behavior, Name <- Names,
                    Name =:= quorate_server orelse Name =:= 'Elixir.Quorate.Server']
        orelse has_app(Module).

%% The behaviour is optional, and a stripped module has no attributes.
has_app(Module) ->
    try
        erlang:function_exported(Module, handle_call, 3)
            andalso is_map_key(app, quorate_input:map(quorate_input:server_options(Module)))
    catch
        _:_ -> false
    end.

%% A renamed module keeps its states by the option `name'.
server(Module) ->
    try
        Options = quorate_input:map(quorate_input:server_options(Module)),
        Name = case maps:get(name, Options, Module) of
                   Atom when is_atom(Atom) -> atom_to_binary(Atom);
                   Text -> unicode:characters_to_binary(Text)
               end,
        Vsn = min(?NUMBER_MAX, maps:get(vsn, Options, 1)),
        {erlang:crc32(string:replace(Name, <<"Elixir.">>, <<>>)), Vsn,
         min(Vsn, maps:get(save_as, Options, Vsn))}
    catch
        _:Reason -> incomplete("~ts:options/0 has failed: ~0tP",
                               [Module, quorate_redact:term(Reason), 20])
    end.
