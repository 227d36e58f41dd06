%% SPDX-License-Identifier: Apache-2.0
%% A firewall between nodes of one host, which needs no privileges: this node's erl_epmd is changed
%% to name a port that refuses connections.
-module(ct_closed_ports).

-export([close/1, open/1, port_please/2]).

-define(CLOSED_PORT, 1).

-spec close(node()) -> ok.
close(Node) ->
    ok = install(erlang:function_exported(erl_epmd, real_port_please, 2)),
    persistent_term:put(key(Node), true).

-spec open(node()) -> ok.
open(Node) -> persistent_term:put(key(Node), false).

-spec port_please(string() | atom(), term()) -> term().
port_please(Name, Host) ->
    case persistent_term:get({?MODULE, Name}, false) of
        true -> {port, ?CLOSED_PORT, 6};
        false -> apply(erl_epmd, real_port_please, [Name, Host])
    end.

%% Internals

key(Node) -> {?MODULE, hd(string:split(atom_to_list(Node), "@"))}.

install(true) ->
    ok;
install(false) ->
    {ok, {_, [{abstract_code, {_, Forms}}]}} =
        beam_lib:chunks(code:which(erl_epmd), [abstract_code]),
    {ok, erl_epmd, Beam} = compile:forms(lists:flatmap(fun divert/1, Forms), [export_all]),
    true = code:unstick_mod(erl_epmd),
    {module, erl_epmd} = code:load_binary(erl_epmd, "erl_epmd.beam", Beam),
    ok.

divert({function, Line, port_please, 2, Clauses}) ->
    {ok, Tokens, _} = erl_scan:string("port_please(N, H) -> ct_closed_ports:port_please(N, H)."),
    {ok, Diverted} = erl_parse:parse_form(Tokens),
    [Diverted, {function, Line, real_port_please, 2, Clauses}];
divert(Form) ->
    [Form].
