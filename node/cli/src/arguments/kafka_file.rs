//! Translates Kafka's `server.properties` into flags, settings and configs of the cluster.
//!
//! Keys that Seedlog does not have produce a warning. A key that would expose or delete data if it were ignored fails
//! the start.

use seedlog_base::config::suggest::closest;

use super::error::ArgumentError;
use super::kafka_cluster_configs;
use super::kafka_keys::{File, meant_key};
use super::kafka_listeners::{Listeners, endpoints, is_loopback, items};
use super::kafka_security::{self, Protocol, secure_peers};
use super::kafka_unsafe::danger;
use super::kafka_variables::KafkaVariables;
use super::properties::{self, Property};
use super::source::{Key, Source, settings};

/// Keys that identify a Kafka config file, whatever its name.
const KAFKA_ONLY_KEYS: [&str; 6] = [
    "node.id",
    "broker.id",
    "log.dirs",
    "process.roles",
    "advertised.listeners",
    "bootstrap.servers",
];

const PROTOCOL_MAP: &str = "listener.security.protocol.map";

/// Whether the text has keys that only Kafka's config files have.
pub fn is_kafka_config(text: &str) -> bool {
    properties::parse(text)
        .is_ok_and(|all| all.iter().any(|it| KAFKA_ONLY_KEYS.contains(&&it.key[..])))
}

/// Reads the file at `path`, which has this text, together with the variables.
pub fn read(path: &str, text: &str, variables: &KafkaVariables) -> Result<Source, ArgumentError> {
    let mut rest = properties::parse(text).map_err(|source| ArgumentError::Properties {
        path: path.into(),
        source,
    })?;
    let keys = rest.iter().map(|it| (&it.key[..], &it.value[..]));
    variables.check(&Vec::from_iter(keys))?;
    rest.retain(|it| !variables.overrides(&it.key));
    rest.extend(variables.properties.iter().cloned());
    let mut file = File {
        path,
        rest,
        variables: &variables.names,
        source: Source::default(),
    };
    let (count, is_clients) = (file.rest.len(), file.has("bootstrap.servers"));
    let node = file.take_identity()?;
    file.take_network(node.as_deref())?;
    if is_clients && file.rest.len() == count {
        return Err(ArgumentError::ClientConfig { path: path.into() });
    }
    for name in settings() {
        if let Some(it) = file.take(name) {
            let origin = file.origin(&it);
            file.source.push(Key::Setting(it.key), it.value, origin);
        }
    }
    kafka_cluster_configs::take(&mut file)?;
    file.list_the_rest(&variables.ignored)?;
    Ok(file.source)
}

impl File<'_> {
    /// Takes the node id, data directory, rack and roles. Returns the node id.
    fn take_identity(&mut self) -> Result<Option<String>, ArgumentError> {
        let [node, broker] =
            ["node.id", "broker.id"].map(|it| self.take_set(it).filter(|it| it.value != "-1"));
        if let Some((_, broker)) = node
            .as_ref()
            .zip(broker.as_ref())
            .filter(|it| it.0.value != it.1.value)
        {
            return Err(self.fault(broker, "the value differs from node.id"));
        }
        let node = node.or(broker);
        if let Some(it) = &node {
            self.flag("node-id", &it.value, it);
        }
        if let Some(it) = self.take("log.dirs").or_else(|| self.take("log.dir")) {
            let [dir] = Vec::from_iter(items(&it.value))[..] else {
                return Err(self.fault(&it, "a Seedlog broker has exactly one data directory"));
            };
            self.flag("data", dir, &it);
        }
        if let Some(it) = self.take_set("broker.rack") {
            self.flag("rack", &it.value, &it);
        }
        if let Some(it) = self.take_set("process.roles") {
            if !items(&it.value).all(|role| ["broker", "controller"].contains(&role)) {
                return Err(self.fault(&it, "the valid roles are broker and controller"));
            }
            let is_broker = items(&it.value).any(|role| role == "broker");
            self.flag("controller-only", &(!is_broker).to_string(), &it);
        }
        Ok(node.map(|it| it.value))
    }

    /// Takes the listeners and the quorum.
    fn take_network(&mut self, node: Option<&str>) -> Result<(), ArgumentError> {
        let (listeners, stated) = self.take_listeners()?;
        if let Some(it) = self.take_set("security.inter.broker.protocol") {
            let protocol = Protocol::named(&it.value.to_uppercase());
            let protocol = protocol.ok_or_else(|| {
                self.fault(&it, "expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
            })?;
            secure_peers(self, protocol, &it);
        }
        let voters = self.take_set("controller.quorum.voters");
        let mut quorum = Vec::new();
        if let Some(it) = &voters {
            quorum.extend(items(&it.value).map(String::from));
            self.flag("voters", &it.value, it);
            if listeners.controller().is_none() {
                let why = "every Seedlog node listens for its peers, and this file has no controller \
                     listener; add --peer-listen HOST:PORT";
                self.source.needs.push(("peer-listen", self.fault(it, why)));
            }
        }
        let mut own = (quorum.iter())
            .find_map(|it| Some(it.strip_prefix(node?)?.strip_prefix('@')?.to_string()));
        // Without voters the node bootstraps a cluster of its own. That is wrong if the file points to another one.
        for key in ["controller.quorum.bootstrap.servers", "zookeeper.connect"] {
            let Some(it) = voters.is_none().then(|| self.take_set(key)).flatten() else {
                continue;
            };
            if !it.value.contains(',') && listeners.is_own_controller(&it.value) {
                own = Some(it.value);
            } else {
                let why = "Seedlog finds its cluster by the ids and addresses of the voters; set \
                     controller.quorum.voters, or remove this line for a single broker";
                self.source.needs.push(("voters", self.fault(&it, why)));
            }
        }
        if let Some(stated) = stated {
            for (long, value) in
                listeners.flags(own.as_deref(), quorum.iter().all(|it| is_loopback(it)))
            {
                self.flag(long, &value, &stated);
            }
        }
        Ok(())
    }

    /// Takes the listeners. Also returns the property that defines them, for error messages.
    fn take_listeners(&mut self) -> Result<(Listeners, Option<Property>), ArgumentError> {
        let [bound, advertised, names, map] = [
            "listeners",
            "advertised.listeners",
            "controller.listener.names",
            PROTOCOL_MAP,
        ]
        .map(|it| self.take_set(it));
        let parsed = |property: &Option<Property>, default| match property {
            Some(it) => endpoints(&it.value).map_err(|error| self.fault(it, &error.to_string())),
            None => Ok(endpoints(default).expect("the default is well formed")),
        };
        let names = names.map_or("CONTROLLER".into(), |it| it.value.to_uppercase());
        let mut listeners = Listeners {
            bound: parsed(&bound, "PLAINTEXT://:9092")?,
            advertised: parsed(&advertised, "")?,
            controller_names: items(&names).map(String::from).collect(),
        };
        let protocols = map
            .as_ref()
            .map_or(String::new(), |it| it.value.to_uppercase());
        if let Some(property) = &advertised {
            let is_bound = |name| listeners.bound.iter().any(|it| it.name == name);
            if let Some(it) = listeners
                .advertised
                .iter()
                .find(|it| !is_bound(&it.name[..]))
            {
                return Err(self.fault(
                    property,
                    &format!("the listener {} is not in listeners", it.name),
                ));
            }
        }
        let Some(stated) = bound.or(advertised).or(map) else {
            return Ok((listeners, None));
        };
        let protocol_of = |name: &String| {
            let mapped = items(&protocols)
                .find_map(|it| it.split_once(':').filter(|it| it.0.trim() == name));
            let is_default = mapped.is_none() && listeners.controller_names.contains(name);
            let protocol = Protocol::named(mapped.map_or(name, |it| it.1.trim()));
            protocol
                .or(is_default.then(Protocol::default))
                .ok_or_else(|| {
                    self.fault(
                        &stated,
                        &format!("listener.security.protocol.map gives {name} no valid protocol"),
                    )
                })
        };
        let bound: Vec<_> = listeners
            .bound
            .iter()
            .map(|it| protocol_of(&it.name))
            .collect::<Result<_, _>>()?;
        // A node that is only a broker names the controller listener without binding it.
        let of_controllers =
            Vec::from_iter(listeners.controller_names.iter().flat_map(protocol_of));
        of_controllers
            .into_iter()
            .for_each(|it| secure_peers(self, it, &stated));
        kafka_security::take(self, &mut listeners, &bound, &stated)?;
        // The map alone does not move the default listener off loopback, unless it secures that listener.
        let is_stated = stated.key != PROTOCOL_MAP || bound != [Protocol::default()];
        Ok((listeners, is_stated.then_some(stated)))
    }

    /// Refuses the keys that are unsafe to ignore, and lists the others. Values may be secrets, and are never shown.
    fn list_the_rest(&mut self, other_variables: &[String]) -> Result<(), ArgumentError> {
        let refused = self.rest.iter().filter_map(|it| {
            let meant =
                meant_key(&it.key).map(|it| format!("there is no such key; did you mean {it}?"));
            Some(self.fault(it, danger(it).or(meant.as_deref())?))
        });
        let refused = Vec::from_iter(refused);
        if !refused.is_empty() {
            return Err(ArgumentError::UnsafeKeys(refused));
        }
        let (mut keys, mut variables) = (Vec::new(), other_variables.to_vec());
        for Property { key, .. } in &self.rest {
            match (self.variables.get(key), closest(key, KAFKA_ONLY_KEYS)) {
                (Some(name), _) => variables.push(name.clone()),
                (_, Some(close)) if close != key => {
                    keys.push(format!("{key} (did you mean {close}?)"))
                }
                _ => keys.push(key.clone()),
            }
        }
        let of_file = format!("{}: Seedlog does not read these keys", self.path);
        for (what, names) in [
            (&of_file[..], keys),
            ("Seedlog does not read these variables", variables),
        ] {
            let warning = format!("{what}; ignored: {}", names.join(", "));
            (self.source.warnings).extend((!names.is_empty()).then_some(warning));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(path: &str, text: &str) -> Result<Source, ArgumentError> {
        super::read(path, text, &KafkaVariables::default())
    }

    fn flags(text: &str) -> String {
        let source = read("f", text).expect(text);
        let words = source.entries.iter().map(|it| match &it.key {
            Key::Flag(name) | Key::Setting(name) => format!("{name}={}", it.value),
        });
        let needs = source.needs.iter().map(|it| format!("needs {}", it.0));
        Vec::from_iter(words.chain(needs)).join(" ")
    }

    #[test]
    fn a_single_node_that_binds_all_interfaces_keeps_its_peers_on_loopback() {
        let text = "node.id=4\nprocess.roles=controller, broker\nlog.dirs=/d\n\
                    controller.quorum.bootstrap.servers=localhost:7001\ncontroller.listener.names=raft\n\
                    listeners=PLAINTEXT://:7000,RAFT://:7001\nadvertised.listeners=PLAINTEXT://shop:7000\n\
                    listener.security.protocol.map=RAFT:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL\n\
                    security.inter.broker.protocol=PLAINTEXT\nauthorizer.class.name=\nnum.partitions=2";
        let wanted = "node-id=4 data=/d controller-only=false listen=0.0.0.0:7000 advertise=shop:7000 \
                      peer-listen=localhost:7001 num.partitions=2";
        assert_eq!(flags(text), wanted);
    }

    #[test]
    fn a_node_of_a_cluster_gets_its_voters_and_named_listeners() {
        let text = "broker.id=2\nbroker.rack=b\ncontroller.quorum.voters=1@a:3,2@b:3\n\
                    listeners=In://b:1,OUT://:2,CONTROLLER://:3\nadvertised.listeners=OUT://[::1]:9\n\
                    listener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT";
        let wanted = "node-id=2 rack=b voters=1@a:3,2@b:3 listener=in://b:1,out://0.0.0.0:2?advertise=[::1]:9 \
                      peer-advertise=b:3 peer-listen=0.0.0.0:3";
        assert_eq!(flags(text), wanted);
        assert_eq!(flags("process.roles=controller"), "controller-only=true");
        assert_eq!(
            flags("controller.quorum.voters=1@a:3"),
            "voters=1@a:3 needs peer-listen"
        );
    }

    #[test]
    fn a_file_that_points_to_another_cluster_bootstraps_none() {
        let own = "listeners=CONTROLLER://b:3\ncontroller.quorum.bootstrap.servers=";
        assert_eq!(flags(&format!("{own}b:3")), "peer-listen=b:3");
        for others in ["a:3", "b:3,a:3", "localhost:4,localhost:3"] {
            assert_eq!(
                flags(&format!("{own}{others}")),
                "peer-listen=b:3 needs voters",
                "{others}"
            );
        }
        assert_eq!(flags("zookeeper.connect=z:2181"), "needs voters");
    }

    #[test]
    fn listeners_get_their_protocols_stores_and_mechanisms() {
        let text = "listeners=SSL://a:1,OUT://a:2,SASL_PLAINTEXT://a:3\nlistener.security.protocol.map=OUT:SASL_SSL\n\
                    ssl.keystore.type=PEM\nssl.keystore.location=k\nssl.truststore.location=t\nssl.client.auth=required\n\
                    sasl.enabled.mechanisms=PLAIN, SCRAM-SHA-256\nlistener.name.out.sasl.enabled.mechanisms=SCRAM-SHA-512\n\
                    listener.name.out.ssl.keystore.location=o\nconnections.max.reauth.ms=9\n\
                    listener.name.out.scram-sha-512.sasl.jaas.config=\
                    org.apache.kafka.common.security.scram.ScramLoginModule required;";
        let wanted = "tls-cert=k tls-key=k tls-client-ca=t listener=ssl://a:1?mtls,\
                      out://a:2?tls&cert=o&key=o&sasl=SCRAM-SHA-512,\
                      sasl_plaintext://a:3?sasl=PLAIN+SCRAM-SHA-256&insecure connections.max.reauth.ms=9";
        assert_eq!(flags(text), wanted);
        let own = flags(&format!(
            "{text}\nlistener.name.out.ssl.client.auth=required"
        ));
        assert!(own.contains("out://a:2?mtls&"), "{own}");
        let default = flags("listener.security.protocol.map=PLAINTEXT:SSL");
        assert!(
            default.starts_with("listener=plaintext://0.0.0.0:9092?") && default.ends_with("&tls"),
            "{default}"
        );
        assert_eq!(
            flags("listener.security.protocol.map=PLAINTEXT:PLAINTEXT"),
            ""
        );
    }

    #[test]
    fn an_empty_key_of_a_listener_does_not_hide_the_plain_key() {
        let text =
            "listeners=SSL://a:1\nssl.client.auth=required\nlistener.name.ssl.ssl.client.auth=";
        assert_eq!(flags(text), "listener=ssl://a:1?mtls");
    }

    #[test]
    fn the_listener_between_brokers_is_reported_as_ignored_only_if_it_is_not_bound() {
        for (name, count) in [("ssl", 0), ("other", 1)] {
            let text = format!("listeners=SSL://a:1\ninter.broker.listener.name={name}");
            let warnings = read("f", &text).expect(name).warnings;
            assert_eq!(warnings.len(), count, "{warnings:?}");
        }
    }

    #[test]
    fn the_keys_for_tokens_become_flags() {
        let text = "listeners=SASL_SSL://a:1\nsasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.expected.issuer=i\n\
                    listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.expected.audience=a\n\
                    sasl.oauthbearer.sub.claim.name=uid\nsasl.oauthbearer.jwks.endpoint.url=";
        let rest = "oauth-issuer=i oauth-audience=a oauth-user-claim=uid listener=sasl_ssl://a:1?tls&sasl=OAUTHBEARER";
        for (url, flag) in [
            ("file:///k", "file=/k"),
            ("file:/k", "file=/k"),
            ("https://i/k", "url=https://i/k"),
        ] {
            assert_eq!(
                flags(&format!("{text}{url}")),
                format!("oauth-jwks-{flag} {rest}")
            );
        }
    }

    #[test]
    fn secured_traffic_between_nodes_needs_the_cluster_key() {
        for text in [
            "security.inter.broker.protocol=SSL",
            "listeners=SSL://a:1\ninter.broker.listener.name=ssl",
            "listeners=PLAINTEXT://a:1\nlistener.security.protocol.map=CONTROLLER:SSL",
            "listeners=CONTROLLER://a:1\nlistener.security.protocol.map=controller:sasl_ssl\nssl.keystore.location=k",
        ] {
            let flags = flags(text);
            assert!(
                flags.starts_with("peer-tls=required ")
                    && flags.ends_with("needs cluster-key-file"),
                "{flags}"
            );
        }
        assert_eq!(
            flags("security.inter.broker.protocol=SASL_PLAINTEXT"),
            "needs cluster-key-file"
        );
    }

    #[test]
    fn a_security_key_that_cannot_be_followed_gets_its_way_forward() {
        let text = "listeners=SASL_SSL://a:1,B://a:2\nlistener.security.protocol.map=B:SASL_SSL\nsasl.enabled.mechanisms=OAUTHBEARER";
        for (line, advice) in [
            ("ssl.keystore.type=PKCS11", "PEM and PKCS12"),
            ("ssl.keystore.key=hunter2", "as a file"),
            ("ssl.enabled.protocols=TLSv1.3", "TLS 1.2"),
            ("listener.name.b.ssl.client.auth=requested", "two listeners"),
            ("listener.name.b.ssl.keystore.location=a&insecure", "'&'"),
            ("listener.name.typo.ssl.client.auth=required", "no listener"),
            (
                "listener.name.b.connections.max.reauth.ms=1",
                "remove its prefix",
            ),
            (
                "listener.name.b.sasl.oauthbearer.expected.issuer=b",
                "the same",
            ),
            ("sasl.oauthbearer.expected.audience=a,b", "one audience"),
            (
                "sasl.oauthbearer.jwks.endpoint.url=https://a:hunter2@i/",
                "https://HOST",
            ),
            ("sasl.enabled.mechanisms=,", "needs sasl.enabled"),
            ("sasl.enabled.mechanisms=PLAIN,GSSAPI", "no Kerberos"),
            ("sasl.kerberos.service.name=kafka", "no Kerberos"),
            (
                "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_a=hunter2;",
                "user set",
            ),
            (
                "sasl.jaas.config=Ldap required password=hunter2;",
                "no login modules",
            ),
            ("sasl.server.callback.handler.class=Own", "no Java classes"),
            (
                "authorizer.class.name=StandardAuthorizer",
                "--bootstrap-user",
            ),
            ("super.users=User:a", "--super-user"),
            ("allow.everyone.if.no.acl.found=true", "acl mode log"),
        ] {
            let message = read("f", &format!("{text}\n{line}"))
                .expect_err(line)
                .to_string();
            assert!(
                message.contains(advice) && !message.contains("hunter2"),
                "{message}"
            );
        }
    }

    #[test]
    fn unsafe_keys_are_refused_by_line_and_without_their_values() {
        for text in [
            "ssl.keystore.password=hunter2",
            "listener.name.a.plain.sasl.jaas.config=hunter2",
            "authorizer.class.name=hunter2",
            "super.users=hunter2",
            "allow.everyone.if.no.acl.found=false",
            "security.inter.broker.protocol=hunter2",
            "create.topic.policy.class.name=hunter2",
            "delete.topic.enable=FALSE",
            "log.cleaner.enable=false",
            "listeners=SASL_PLAINTEXT://:1",
            "listeners=SECURE://:1",
            "advertised.listeners=SSL://a:1",
            "listeners=CONTROLLER://:1\nlistener.security.protocol.map=controller:tls",
            "log.retention.hour=720",
            "log.retention.days=30",
            "retention.ms=-1",
            "log.cleaner.delete.retention.ms=-5",
            "log.dirs=/a,/b",
            "log.dirs=",
            "broker.id=2",
        ] {
            let message = read("f", &format!("node.id=1\n{text}"))
                .expect_err(text)
                .to_string();
            assert!(
                message.contains("f, line 2: ") && !message.contains("hunter2"),
                "{message}"
            );
        }
    }
}
