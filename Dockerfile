# One broker: `docker build -t seedlog .`, then `docker run -p 127.0.0.1:9092:9092 seedlog`. compose.yaml runs three.
# The default command has no login, so publish its port only on loopback.
FROM rust:1.100-slim-trixie AS build
RUN apt-get update && apt-get install --yes --no-install-recommends python3
WORKDIR /src
COPY . .
RUN python3 node/package/licences.py "$(rustc --print host-tuple)" > THIRD-PARTY-LICENSES
RUN CARGO_PROFILE_DIST_DEBUG=false cargo build --profile dist --locked -p seedlog-node

FROM debian:trixie-slim
# The slim image has no root certificates, which --oauth-jwks-url and commands over TLS need.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY LICENSE /licenses/
COPY --from=build /src/THIRD-PARTY-LICENSES /licenses/
COPY --from=build /src/target/dist/seedlog /usr/local/bin/seedlog
# A new volume inherits the owner of the directory that it is mounted on.
RUN install -d -o 10001 -g 10001 -m 700 /data /keys
USER 10001:10001
WORKDIR /data
VOLUME /data
EXPOSE 9092 9094
# If you replace the default command, keep --metrics-port 9094: the health check reads it.
HEALTHCHECK --interval=2s --start-period=60s CMD ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/9094 && printf 'GET /readyz HTTP/1.0\\r\\n\\r\\n' >&3 && grep -q '200 OK' <&3"]
ENTRYPOINT ["seedlog"]
CMD ["start", "--data", "/data", "--format-if-empty", "--listen", "0.0.0.0:9092", "--advertise", "127.0.0.1:9092", "--metrics-host", "0.0.0.0", "--metrics-port", "9094"]
