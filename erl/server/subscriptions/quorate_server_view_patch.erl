%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The encoded form of a large view, which goes to other nodes as a patch against the view
%% before it. Pure.
%%
%% A patch names its base by a digest, not by a version. So it also fits a relay that has made that
%% view itself from the stored value, and never fits one whose code has made a different view.
-module(quorate_server_view_patch).

-export([is_large/1, new/1, whole/1, diff/2, open/3]).

-export_type([image/0, change/0]).

-record(image, {digest :: binary(), bytes :: binary()}).

-opaque image() :: #image{}.
-opaque change() :: {whole, Digest :: binary(), Bytes :: binary()}
                  | {patch, Digest :: binary(), Base :: binary(), quorate_patch:patch()}.

%% A smaller view costs less to send than to compare.
-define(LARGE, 8192).

-spec is_large(Content :: term()) -> boolean().
is_large(Content) -> erlang:external_size(Content) >= ?LARGE.

-spec new(Content :: term()) -> image().
new(Content) ->
    Bytes = term_to_binary(Content, [deterministic, {minor_version, 2}]),
    #image{digest = erlang:md5(Bytes), bytes = Bytes}.

-spec whole(image()) -> change().
whole(#image{digest = Digest, bytes = Bytes}) -> {whole, Digest, Bytes}.

-spec diff(Base :: image() | none, image()) -> change().
diff(none, Image) ->
    whole(Image);
diff(#image{digest = Base, bytes = Old}, #image{digest = Digest, bytes = New} = Image) ->
    case quorate_patch:diff(Old, New) of
        {ok, Patch} -> {patch, Digest, Base, Patch};
        none -> whole(Image)
    end.

%% @doc Returns the new content. The base is the last image, or else the content that the relay has.
-spec open(change(), Last :: image() | none, Content :: term()) -> {ok, term(), image()} | error.
open({whole, Digest, Bytes}, _, _) ->
    {ok, quorate_etf:decode(Bytes), #image{digest = Digest, bytes = Bytes}};
open({patch, Digest, Base, Patch}, #image{digest = Base, bytes = Old}, Content) ->
    open({whole, Digest, quorate_patch:apply(Patch, Old)}, none, Content);
open({patch, _, Base, _} = Change, _, Content) ->
    case new(Content) of
        #image{digest = Base} = Own -> open(Change, Own, Content);
        #image{} -> error
    end.
