# One broker. compose.yaml runs three; .ci/compose tries both where no engine runs.
FROM rust:1-slim-bookworm AS build
WORKDIR /src
COPY . .
RUN CARGO_PROFILE_RELEASE_DEBUG=false cargo build --release --locked -p seedlog-node

FROM debian:bookworm-slim
COPY --from=build /src/target/release/seedlog /usr/local/bin/seedlog
# A new volume takes the owner of the folder that it covers.
RUN install -d -o 10001 -g 10001 -m 700 /data /keys
USER 10001:10001
# It wants --metrics-port 9094.
HEALTHCHECK --interval=2s --start-period=60s CMD ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/9094 && printf 'GET /readyz HTTP/1.0\\r\\n\\r\\n' >&3 && grep -q '200 OK' <&3"]
ENTRYPOINT ["seedlog"]
CMD ["--help"]
