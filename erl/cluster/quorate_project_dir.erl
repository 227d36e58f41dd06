%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps apart the states of projects whose nodes have the same name. Under Mix or rebar3, the
%% first project that uses the directory `NODE' writes its name into the file `project' there.
%% Other projects use `NODE-PROJECT'. Each Mix environment counts as a project.
-module(quorate_project_dir).

-export([choose/1, claim/1, is_foreign/1, name/1, root/0]).

-define(FILE_NAME, "project").

%% @doc Returns this directory, or else this project's own beside it.
-spec choose(file:filename_all()) -> file:filename_all().
choose(Dir) ->
    case project() of
        none ->
            Dir;
        Project ->
            Own = unicode:characters_to_list([Dir, "-", Project]),
            case filelib:is_dir(Own) orelse is_foreign(Dir) of
                true -> Own;
                false -> Dir
            end
    end.

%% @doc Claims the directory that {@link choose/1} has returned. `shared': this node belongs to no
%% project. Whoever opens the directory next reports it if it can't be written.
-spec claim(file:filename_all()) -> own | shared.
claim(Dir) ->
    case {project(), claimant(Dir)} of
        {none, _} ->
            shared;
        {Project, none} ->
            _ = filelib:ensure_path(Dir),
            _ = file:change_mode(Dir, 8#700),
            _ = file:write_file(filename:join(Dir, ?FILE_NAME), [Project, "\n"], [sync]),
            own;
        _ ->
            own
    end.

%% @doc Returns whether this node belongs to a project, and the directory to another one.
-spec is_foreign(file:filename_all()) -> boolean().
is_foreign(Dir) ->
    Project = project(),
    Project =/= none andalso not lists:member(claimant(Dir), [none, Project]).

%% @doc Returns a file name that stands for the project in this directory.
-spec name(string()) -> string().
name(Root) ->
    filename:basename(Root) ++ "-" ++ integer_to_list(erlang:phash2(Root, 1 bsl 32), 36).

%% @doc Returns the working directory, or its umbrella, whose applications share a build directory.
-spec root() -> string().
root() ->
    {ok, Cwd} = file:get_cwd(),
    Root = filename:dirname(filename:dirname(Cwd)),
    case quorate_mode:runs_mix() andalso filelib:is_regular(filename:join(Root, "mix.exs"))
        andalso is_two_levels_up(mix_setting(build_path)) of
        true -> Root;
        false -> Cwd
    end.

%% Internals

is_two_levels_up(<<"../../", _/binary>>) -> true;
is_two_levels_up(_) -> false.

%% Production may be deployed to a new directory each time, so it goes by its application.
project() ->
    case {quorate_mode:is_development(), quorate_mode:is_mix_prod()} of
        {false, _} -> none;
        {true, true} -> unicode:characters_to_binary([application_name(), "-prod"]);
        {true, false} -> unicode:characters_to_binary([name(root()) | environment()])
    end.

application_name() ->
    case mix_setting(app) of
        App when App =:= nil; App =:= undefined -> "umbrella";
        App -> atom_to_list(App)
    end.

environment() ->
    Mix = 'Elixir.Mix',
    case quorate_mode:runs_mix() andalso erlang:function_exported(Mix, env, 0) of
        true -> ["-", atom_to_list(apply(Mix, env, []))];
        false -> ""
    end.

mix_setting(Key) ->
    Project = 'Elixir.Mix.Project',
    case erlang:function_exported(Project, config, 0) of
        true -> proplists:get_value(Key, apply(Project, config, []));
        false -> undefined
    end.

claimant(Dir) ->
    case file:read_file(filename:join(Dir, ?FILE_NAME)) of
        {ok, Text} when byte_size(Text) > 1 -> string:chomp(Text);
        _ -> none
    end.
