# SPDX-License-Identifier: Apache-2.0
# Finds what looks right on a Git host and breaks on HexDocs, without ExDoc, which Debian lacks.
# ExDoc puts all pages into one folder, resolves a link by the file's name alone, makes anchors in
# its own way, and accepts one word after a code fence. Each rule must also find a planted mistake.
defmodule HexDocs do
  @link ~r/(!?)\[[^\]]*\]\(([^)\s]+)\)/

  def read do
    Mix.start()
    project = Mix.Project.in_project(:quorate, ".", fn _ -> Mix.Project.config() end)
    docs = project[:docs].()
    paths = for extra <- docs[:extras], do: with({path, _} <- extra, do: to_string(path))
    sources = for path <- Path.wildcard("erl/**/*.{ex,erl}"), do: {path, File.read!(path)}

    %{
      docs: docs,
      description: project[:description],
      pages: for(path <- paths, do: {path, File.read!(path)}),
      api: for({path, text} <- sources, Path.extname(path) == ".ex", do: {path, doc_text(text)}),
      modules: Map.new(Enum.flat_map(sources, &modules/1))
    }
  end

  def findings(site) do
    Enum.flat_map(site.pages ++ site.api, &findings(site, &1)) ++
      structure(site) ++ Enum.flat_map(site.modules, &specs(site, &1))
  end

  # ExDoc links the types of specs, and the @link of Erlang's docs.
  def specs(site, {module, {visibility, source}}) do
    shown = String.replace(source, ~r/(%% @private|@doc false|%% Internals.*).*?(\n\n|\z)/s, "")

    for [spec] <-
          Regex.scan(~r/^ *[-@](?:spec|type|callback) .*(?:\n {6,}.*)*|@link[\s%]+\w+/m, shown),
        visibility == :public,
        [_, name] <- Regex.scan(~r/\b(quorate_\w+)(?:[:.]\w+\(|$)/, spec),
        match?({:private, _}, site.modules[":" <> name]),
        do: "#{module}: a spec, type or link names the private module #{name}"
  end

  def findings(site, {path, text}) do
    prose = prose(text)
    links = Regex.scan(@link, String.replace(prose, ~r/`[^`]*`/, "code"))

    found =
      fences(text) ++
        references(site, prose) ++
        for([_, mark, target] <- links, target =~ ~r/^(?!https?:|mailto:|code$)/) do
          if mark == "!", do: image(site, path, target), else: link(site, path, target)
        end

    for finding <- found, finding, do: "#{path}: #{finding}"
  end

  def structure(%{docs: docs, pages: pages} = site) do
    paths = Enum.map(pages, &elem(&1, 0))
    names = Enum.map(paths -- ["README.md"], &Path.basename/1)
    groups = docs[:groups_for_modules]
    [{_, first} | _] = groups
    public = for {name, {:public, _}} <- site.modules, not (name =~ ~r/^Mix\.Tasks\./), do: name

    Enum.concat([
      for(name <- names -- Enum.uniq(names), do: "two pages have the name #{name}"),
      for(name <- public, not grouped?(name, groups), do: "mix.exs: #{name} is in no group"),
      for(name <- ungrouped(site), do: "mix.exs: the function #{name} is in no group"),
      for {false, rule} <- [
            {first == [Quorate.Server], "Quorate.Server must be alone in the first group"},
            {List.starts_with?(tl(paths), reading_order(site)), "pages must follow the paths"},
            {not Enum.any?(paths, &(&1 =~ "architecture")), "the internals must stay out"},
            {site.description =~ "Durable processes", "the description lacks durable processes"}
          ] do
        "mix.exs: #{rule}"
      end
    ])
  end

  # The whole pages of the manual's reading paths.
  defp reading_order(site) do
    {_, index} = List.keyfind(site.pages, "docs/README.md", 0)
    [_ | _] = lists = Regex.scan(~r/^### For .*?(?=^#)/ms, index)

    for [list] <- lists,
        [_, _, target] <- Regex.scan(@link, list),
        not (target =~ "#"),
        uniq: true,
        do: "docs/" <> target
  end

  defp ungrouped(site) do
    {_, source} = site.modules["Quorate.Server"]

    for [_, name] <- Regex.scan(~r/^  @spec ([a-z][\w!?]*)/m, source),
        function = %{kind: :function, module: Quorate.Server, name: String.to_atom(name)},
        not Enum.any?(site.docs[:groups_for_docs], fn {_, has?} -> has?.(function) end),
        do: name
  end

  defp grouped?(name, groups) do
    Enum.any?(groups, fn
      {_, %Regex{} = pattern} -> name =~ pattern
      {_, modules} -> name in Enum.map(modules, &inspect/1)
    end)
  end

  defp doc_text(source) do
    ~r/@(?:module|type)?doc (?:~S)?(?|"""(.*?)"""|"([^\n]*)")/s
    |> Regex.scan(source)
    |> Enum.map_join("\n", &List.last/1)
  end

  # By the name that Elixir code uses.
  defp modules({path, text}) do
    if Path.extname(path) == ".erl" do
      [header | _] = String.split(text, "\n-module(", parts: 2)
      [{":" <> Path.basename(path, ".erl"), {visibility(header =~ "@private"), text}}]
    else
      for [_, name, next] <- Regex.scan(~r/^defmodule (\S+) do\n(.*)/m, text),
          do: {name, {visibility(next =~ "@moduledoc false"), text}}
    end
  end

  defp visibility(private?), do: if(private?, do: :private, else: :public)

  defp prose(text), do: String.replace(text, ~r/^ *```.*?^ *```/ms, "")

  defp fences(text) do
    fences = List.flatten(Regex.scan(~r/^ *```.*/m, text))

    [rem(length(fences), 2) == 1 && "a code block has no end"] ++
      for fence <- fences, fence =~ ~r/```\S* +\S/ do
        "a second word after a fence; name the block by <!-- example: NAME -->: #{fence}"
      end
  end

  defp references(site, prose) do
    for [code, name] <-
          Regex.scan(~r/`(?:[ct]:)?(Quorate(?:\.[A-Z]\w*)+|:\w+(?=\.))[^`]*`/, prose),
        match?({:private, _}, site.modules[name]),
        do: "names a private module: #{code}"
  end

  defp image(site, path, target) do
    copied =
      for {from, to} <- site.docs[:assets],
          to == Path.dirname(target),
          file = Path.expand(Path.basename(target), from),
          File.exists?(file),
          do: file

    copied != [Path.expand(target, Path.dirname(path))] &&
      "an image needs a unique name, in the folder images/ beside its page: #{target}"
  end

  # Of two pages with one name, ExDoc takes the last.
  defp link(site, path, target) do
    [file | anchor] = String.split(target, "#", parts: 2)
    api? = Path.extname(path) == ".ex"
    named? = &(Path.basename(elem(&1, 0)) == Path.basename(file))

    found =
      if file == "",
        do: List.keyfind(site.pages ++ site.api, path, 0),
        else: site.pages |> Enum.reverse() |> Enum.find(named?)

    case found do
      nil ->
        "the link leads to no page: #{target}"

      {page, text} ->
        cond do
          file != "" and not api? and Path.expand(page) != Path.expand(file, Path.dirname(path)) ->
            "the link would lead to #{page}: #{target}"

          anchor != [] and hd(anchor) not in anchors(page, text) ->
            "ExDoc makes no such anchor; simplify the heading: #{target}"

          true ->
            nil
        end
    end
  end

  defp anchors(page, text) do
    prefix = if Path.extname(page) == ".ex", do: "module-", else: ""

    for [_, heading] <- Regex.scan(~r/^ *###? (.*)/m, prose(text)) do
      words = heading |> String.replace("`", "") |> String.split(~r/\W+/u, trim: true)
      prefix <> String.downcase(Enum.join(words, "-"))
    end
  end
end

site = HexDocs.read()

in_page = fn text ->
  page = {"docs/guides/planted.md", text}
  HexDocs.findings(%{site | pages: [page | site.pages]}, page)
end

changed = &HexDocs.structure(update_in(site, &1, &2))

planted = [
  {"second word", in_page.("```elixir cart\n```")},
  {"has no end", in_page.("```elixir\n")},
  {"to no page", in_page.("[a](../../erl/quorate.erl)")},
  {"would lead to docs/README.md", in_page.("[a](../../README.md)")},
  {"no such anchor", in_page.("## Fly.io\n[a](#flyio)")},
  {"an image", in_page.("![a](../operations/images/dashboard.png)")},
  {"private module", in_page.("`Quorate.Options`")},
  {"private module", in_page.("`:quorate_call.at/5`")},
  {"private module", HexDocs.specs(site, {":a", {:public, "-type a() :: quorate_call:b()."}})},
  {"two pages", changed.([:pages], &(&1 ++ [{"docs/reference/jobs.md", ""}]))},
  {"stay out", changed.([:pages], &(&1 ++ [{"docs/architecture.md", ""}]))},
  {"function call is in no group", changed.([:docs, :groups_for_docs], &tl/1)},
  {"in no group", changed.([:modules], &Map.put(&1, "Quorate.New", {:public, ""}))},
  {"first group", changed.([:docs, :groups_for_modules], &Enum.reverse/1)},
  {"follow the paths", changed.([:pages], &Enum.sort/1)},
  {"description", changed.([:description], fn _ -> "" end)}
]

findings =
  HexDocs.findings(site) ++
    for {expected, found} <- planted,
        not Enum.any?(found, &(&1 =~ expected)),
        do: "a planted mistake was not found: #{expected}"

Enum.each(findings, &IO.puts/1)
IO.puts("hexdocs: #{length(site.pages)} pages, #{length(findings)} findings")
if findings != [], do: System.halt(1)
