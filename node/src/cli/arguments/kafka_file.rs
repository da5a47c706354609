//! Translates Kafka's `server.properties` into flags and settings.
//!
//! Keys that Seedlog does not have produce a warning. A key that would expose or delete data if it were ignored fails
//! the start.

use super::error::ArgumentError;
use super::kafka_listeners::{endpoints, is_loopback, items, Listeners};
use super::properties::{self, Property};
use super::source::{settings, Key, Source};
use crate::config::suggest::closest;

/// Keys that identify a Kafka config file, whatever its name.
const KAFKA_ONLY_KEYS: [&str; 6] = [
    "node.id",
    "broker.id",
    "log.dirs",
    "process.roles",
    "advertised.listeners",
    "bootstrap.servers",
];

/// A key with one of these words is about encryption, authentication or authorization.
const SECURITY_WORDS: [&str; 13] = [
    "ssl",
    "sasl",
    "security",
    "authorizer",
    "acl",
    "super",
    "principal",
    "delegation",
    "password",
    "reauth",
    "authentication",
    "jaas",
    "secret",
];

/// Whether the text has keys that only Kafka's config files have.
pub fn is_kafka_config(text: &str) -> bool {
    properties::parse(text)
        .is_ok_and(|all| all.iter().any(|it| KAFKA_ONLY_KEYS.contains(&&it.key[..])))
}

/// Returns the reason why ignoring this property would expose or delete data, if it would.
fn danger(Property { key, value, .. }: &Property) -> Option<&'static str> {
    const SECURITY: &str =
        "Seedlog does not read Kafka's security settings; use the options of --listener, --tls-cert and \
         --bootstrap-user";
    let is_above = |default| value.parse().is_ok_and(|it: i64| it > default);
    let compaction = "compaction would remove records earlier; set the config on the topics";
    match &key[..] {
        // An empty value turns the feature off.
        _ if value.is_empty() => None,
        "security.protocol" | "security.inter.broker.protocol" => {
            (!value.eq_ignore_ascii_case("PLAINTEXT")).then_some(SECURITY)
        }
        _ if key
            .to_lowercase()
            .split(['.', '_', '-'])
            .any(|it| SECURITY_WORDS.contains(&it)) =>
        {
            Some(SECURITY)
        }
        _ if key.ends_with(".policy.class.name") => {
            Some("Seedlog runs no policy classes, and would allow every change")
        }
        "delete.topic.enable" => value
            .eq_ignore_ascii_case("false")
            .then_some("Seedlog always lets clients delete topics"),
        "log.cleaner.enable" => value
            .eq_ignore_ascii_case("false")
            .then_some("Seedlog always compacts topics whose cleanup.policy says so"),
        "log.cleaner.min.compaction.lag.ms" => is_above(0).then_some(compaction),
        "log.cleaner.delete.retention.ms" => is_above(86_400_000).then_some(compaction),
        _ => None,
    }
}

/// A file from which the known keys are taken one by one.
struct File<'a> {
    path: &'a str,
    rest: Vec<Property>,
    source: Source,
}

/// Reads the file at `path`, which has this text.
pub fn read(path: &str, text: &str) -> Result<Source, ArgumentError> {
    let rest = properties::parse(text).map_err(|source| ArgumentError::Properties {
        path: path.into(),
        source,
    })?;
    let source = Source::default();
    let mut file = File { path, rest, source };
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
    file.list_the_rest()?;
    Ok(file.source)
}

impl File<'_> {
    fn has(&self, key: &str) -> bool {
        self.rest.iter().any(|it| it.key == key)
    }

    fn take(&mut self, key: &str) -> Option<Property> {
        let at = self.rest.iter().position(|it| it.key == key)?;
        Some(self.rest.remove(at))
    }

    /// Takes a key for which an empty value means none.
    fn take_set(&mut self, key: &str) -> Option<Property> {
        self.take(key).filter(|it| !it.value.is_empty())
    }

    fn origin(&self, property: &Property) -> String {
        format!("{}, line {}", self.path, property.line)
    }

    fn fault(&self, property: &Property, why: &str) -> ArgumentError {
        ArgumentError::invalid(self.origin(property), format!("{}: {why}", property.key))
    }

    fn flag(&mut self, long: &str, value: &str, property: &Property) {
        let origin = format!("{} ({})", self.origin(property), property.key);
        self.source.push(Key::Flag(long.into()), value, origin);
    }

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
        let voters = self.take_set("controller.quorum.voters");
        let mut quorum = Vec::new();
        if let Some(it) = &voters {
            quorum.extend(items(&it.value).map(String::from));
            self.flag("voters", &it.value, it);
            if listeners.controller().is_none() {
                let why =
                    "every Seedlog node listens for its peers, and this file has no controller \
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
        let [bound, advertised, names, protocols] = [
            "listeners",
            "advertised.listeners",
            "controller.listener.names",
            "listener.security.protocol.map",
        ]
        .map(|it| self.take_set(it));
        let parsed = |property: &Option<Property>, default| match property {
            Some(it) => endpoints(&it.value).map_err(|error| self.fault(it, &error.to_string())),
            None => Ok(endpoints(default).expect("the default is well formed")),
        };
        let names = names.map_or("CONTROLLER".into(), |it| it.value.to_uppercase());
        let listeners = Listeners {
            bound: parsed(&bound, "PLAINTEXT://:9092")?,
            advertised: parsed(&advertised, "")?,
            controller_names: items(&names).map(String::from).collect(),
        };
        let protocols = protocols.map_or(String::new(), |it| it.value.to_uppercase());
        for (property, all) in [
            (&bound, &listeners.bound),
            (&advertised, &listeners.advertised),
        ] {
            let Some(property) = property else { continue };
            for name in all.iter().map(|it| &it.name[..]) {
                let mapped = items(&protocols)
                    .find_map(|it| it.split_once(':').filter(|it| it.0.trim() == name));
                let is_controller = listeners.controller_names.iter().any(|it| it == name);
                let is_bound = listeners.bound.iter().any(|it| it.name == name);
                let why = match mapped.map_or(name, |it| it.1.trim()) {
                    protocol @ ("SSL" | "SASL_SSL" | "SASL_PLAINTEXT") => {
                        format!("the listener {name} uses {protocol}, which this file cannot set up; use --listener with the options tls and sasl")
                    }
                    _ if !is_bound => format!("the listener {name} is not in listeners"),
                    "PLAINTEXT" => continue,
                    _ if is_controller && mapped.is_none() => continue,
                    _ => format!("listener.security.protocol.map does not map {name} to PLAINTEXT"),
                };
                return Err(self.fault(property, &why));
            }
        }
        Ok((listeners, bound.or(advertised)))
    }

    /// Refuses the keys that are unsafe to ignore, and lists the others. Values may be secrets, and are never shown.
    fn list_the_rest(&mut self) -> Result<(), ArgumentError> {
        let refused = (self.rest.iter()).filter_map(|it| Some(self.fault(it, danger(it)?)));
        let refused = Vec::from_iter(refused);
        if !refused.is_empty() {
            return Err(ArgumentError::UnsafeKeys(refused));
        }
        let known = settings();
        let names = self.rest.iter().map(|it| {
            match closest(&it.key, known.iter().chain(&KAFKA_ONLY_KEYS)) {
                Some(close) if *close != it.key => {
                    format!("{} (did you mean {close}?)", it.key)
                }
                _ => it.key.clone(),
            }
        });
        let (path, names) = (self.path, Vec::from_iter(names).join(", "));
        let warning = format!("{path}: Seedlog does not read these keys; ignored: {names}");
        self.source
            .warnings
            .extend((!names.is_empty()).then_some(warning));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let wanted =
            "node-id=4 data=/d controller-only=false listen=0.0.0.0:7000 advertise=shop:7000 \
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
    fn unsafe_keys_are_refused_by_line_and_without_their_values() {
        for text in [
            "ssl.keystore.password=hunter2",
            "listener.name.a.plain.sasl.jaas.config=hunter2",
            "authorizer.class.name=hunter2",
            "super.users=hunter2",
            "allow.everyone.if.no.acl.found=false",
            "security.inter.broker.protocol=SSL",
            "create.topic.policy.class.name=hunter2",
            "delete.topic.enable=FALSE",
            "log.cleaner.enable=false",
            "listeners=SASL_PLAINTEXT://:1",
            "listeners=SECURE://:1",
            "advertised.listeners=SSL://a:1",
            "listeners=PLAINTEXT://:1\nlistener.security.protocol.map=PLAINTEXT:SSL",
            "listeners=CONTROLLER://:1\nlistener.security.protocol.map=controller:sasl_ssl",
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
