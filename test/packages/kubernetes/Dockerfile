# SPDX-License-Identifier: Apache-2.0
# Has the lines that `mix quorate.gen.release` looks for, and only the packages that ERTS needs.
FROM elixir:1.14 AS builder
RUN mix deps.compile

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends libstdc++6 openssl libncurses6
USER nobody
CMD ["/app/bin/app", "start"]
