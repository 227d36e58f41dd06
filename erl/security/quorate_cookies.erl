%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The cookie of this node, and the alternate cookie of a rotation.
%%
%% A member accepts both, but an Erlang node has one cookie for each peer. So workers tell each
%% other the ids of their cookies, and both ends of a pair choose the same cookie by
%% `choose/2'.
-module(quorate_cookies).

-export([get/0, set/2, pin/2, proved/2, ids/1, id/1, is_weak/1, parse/1, read/1]).

-export_type([cookies/0, ids/0]).

-compile({no_auto_import, [get/0]}).

-type cookies() :: {Cookie :: atom(), Alternate :: atom() | []}. % []: none
-type ids() :: [pos_integer()]. % of the cookie, then of the alternate

-define(ALTERNATE, {?MODULE, alternate}).
%% The nodes that have got their own cookie here. The kernel can't forget such a cookie.
-define(PINNED, {?MODULE, pinned}).
%% The cookie ids of the links that were open at a change, by controller. They outlast the
%% application, as the links do.
-define(PROVED, {?MODULE, proved}).
%% As in c_src/security/cookies.c.
-define(STRONG_SIZE_MIN, 24).
-define(STRONG_DIFFERENT_MIN, 10).

-spec get() -> cookies().
get() ->
    {erlang:get_cookie(), persistent_term:get(?ALTERNATE, [])}.

%% @doc Changes the cookies. `Peers' has the ids of other workers' cookies.
-spec set(cookies(), #{node() => ids()}) -> ok.
set({Cookie, Alternate} = Cookies, Peers) ->
    ok = pin(Cookies, Peers),
    true = erlang:set_cookie(Cookie),
    persistent_term:put(?ALTERNATE, Alternate).

%% @doc Sets the cookie of each peer. A cookie that the application has set for a node stays.
-spec pin(cookies(), #{node() => ids()}) -> ok.
pin({Cookie, _} = Cookies, Peers) ->
    Links = erlang:system_info(dist_ctrl),
    ok = persistent_term:put(?PROVED, maps:from_list([{Controller, proved(Node, Controller)}
                                                      || {Node, Controller} <- Links])),
    Pinned = persistent_term:get(?PINNED, #{}),
    Default = erlang:get_cookie(),
    New = maps:filter(fun(Node, Ids) ->
                              not is_map_key(Node, Pinned) andalso choose(Cookies, Ids) =/= Cookie
                                  andalso erlang:get_cookie(Node) =:= Default
                      end, Peers),
    All = maps:merge(Pinned, maps:map(fun(_, _) -> true end, New)),
    maps:foreach(fun(Node, _) ->
                         true = erlang:set_cookie(Node, choose(Cookies, maps:get(Node, Peers, [])))
                 end, All),
    _ = map_size(New) > 0 andalso persistent_term:put(?PINNED, All),
    ok.

%% @doc Returns the id of the cookie with which an open link was made.
-spec proved(node(), Controller :: pid() | port()) -> pos_integer().
proved(Node, Controller) ->
    maps:get(Controller, persistent_term:get(?PROVED, #{}), id(erlang:get_cookie(Node))).

%% Returns the cookie for a peer with these ids. The peer gets the same result.
-spec choose(cookies(), ids()) -> atom().
choose({Cookie, []}, _) ->
    Cookie;
choose({Cookie, Alternate} = Cookies, Theirs) ->
    [Own, Other] = ids(Cookies),
    case {lists:member(Own, Theirs), lists:member(Other, Theirs)} of
        {false, true} -> Alternate;
        {true, true} when hd(Theirs) =:= Other, Other < Own -> Alternate;
        _ -> Cookie
    end.

-spec ids(cookies()) -> ids().
ids({Cookie, []}) -> [id(Cookie)];
ids({Cookie, Alternate}) -> [id(Cookie), id(Alternate)].

%% @doc As sys_cookie_id() of the members.
-spec id(atom()) -> pos_integer().
id(Cookie) ->
    <<Id:32, _/binary>> = erlang:md5([atom_to_binary(Cookie), " id"]),
    Id bor 1.

-spec is_weak(atom() | []) -> boolean().
is_weak([]) ->
    false;
is_weak(Cookie) ->
    Text = atom_to_list(Cookie),
    length(Text) < ?STRONG_SIZE_MIN orelse length(lists:usort(Text)) < ?STRONG_DIFFERENT_MIN.

%% @doc Converts an atom or a text. As in a cookie file, line ends may follow, and blanks count.
-spec parse(term()) -> {ok, atom()} | error.
parse(Cookie) when is_atom(Cookie) ->
    parse(atom_to_binary(Cookie));
parse(Text) ->
    try re:run(Text, "^(?= *[!-~])([ -~]{1,255})([\r\n][\r\n ]*)?\\z", [{capture, [1], binary}]) of
        {match, [Cookie]} -> {ok, binary_to_atom(Cookie)}; % allowed: from the operator
        nomatch -> error
    catch
        error:badarg -> error
    end.

%% @doc Reads a cookie file, and the file with `.alt' beside it if that exists.
-spec read(file:filename_all()) -> {ok, cookies()} | {error, string()}.
read(Path) ->
    File = unicode:characters_to_list(Path),
    case {read_file(File), read_file(File ++ ".alt")} of
        {{ok, Cookie}, {ok, Alternate}} when Cookie =/= Alternate -> {ok, {Cookie, Alternate}};
        {{ok, Cookie}, {ok, _}} -> {ok, {Cookie, []}};
        {{ok, Cookie}, {error, enoent}} -> {ok, {Cookie, []}};
        {{ok, _}, {error, Why}} -> {error, complaint(File ++ ".alt", Why)};
        {{error, Why}, _} -> {error, complaint(File, Why)}
    end.

%% Internals

read_file(File) ->
    case file:read_file_info(File) of
        {ok, Info} when element(3, Info) =/= regular; element(2, Info) > 4096 -> {error, format};
        {ok, Info} ->
            case is_secret(Info) of
                true -> read_secret(File);
                false -> {error, open}
            end;
        {error, Why} -> {error, Why}
    end.

read_secret(File) ->
    case file:read_file(File) of
        {ok, Text} -> parsed(parse(Text));
        {error, Why} -> {error, Why}
    end.

parsed({ok, Cookie}) -> {ok, Cookie};
parsed(error) -> {error, format}.

%% The group may read a file of root that this node can't change, such as a mounted secret.
is_secret({file_info, _, _, Access, _, _, _, Mode, _, _, _, _, Owner, _}) ->
    Mode band 8#077 =:= 0 orelse (Mode band 8#037 =:= 0 andalso Owner =:= 0
                                  andalso Access =:= read).

complaint(File, Why) ->
    Text = case Why of
               open -> "is open to others; run chmod 600 on it";
               format -> "must be one line of 1 to 255 printable ASCII characters, without a "
                         "byte-order mark";
               _ -> "can't be read: " ++ file:format_error(Why)
           end,
    "the cookie file " ++ File ++ " " ++ Text.
