//! Resolves a peer's host name for each connection attempt, and falls back on the last result while DNS fails.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

/// How long a dial waits for DNS before it takes the remembered addresses.
const DNS_TIMEOUT: Duration = Duration::from_millis(500);

type Addresses = io::Result<Vec<SocketAddr>>;

/// Resolves the `HOST:PORT` of one peer.
#[derive(Debug)]
pub struct Resolver {
    text: String,
    look_up: fn(&str) -> Addresses,
    remembered: Vec<SocketAddr>,
    /// A lookup cannot be cancelled. The next dial waits for it again, so a silent resolver holds one thread.
    running: Option<JoinHandle<Addresses>>,
}

impl Default for Resolver {
    fn default() -> Resolver {
        Resolver {
            text: String::new(),
            look_up: |text| text.to_socket_addrs().map(Vec::from_iter),
            remembered: Vec::new(),
            running: None,
        }
    }
}

impl Resolver {
    /// Resolves `text`. If it differs from the previous call's, the remembered addresses are dropped.
    pub async fn resolve(&mut self, text: &str) -> Addresses {
        if let Ok(address) = text.parse() {
            return Ok(vec![address]);
        }
        if self.text != text {
            (self.text, self.remembered, self.running) = (text.into(), Vec::new(), None);
        }
        let (look_up, text) = (self.look_up, self.text.clone());
        let running = self
            .running
            .get_or_insert_with(|| spawn_blocking(move || look_up(&text)));
        let found = match timeout(DNS_TIMEOUT, running).await {
            Ok(ended) => {
                self.running = None;
                ended?
            }
            Err(_) => Err(io::Error::other("the DNS lookup timed out")),
        };
        match found {
            Ok(found) => self.remembered = found,
            Err(error) if self.remembered.is_empty() => return Err(error),
            Err(_) => {}
        }
        Ok(self.remembered.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[tokio::test]
    async fn a_silent_or_failing_resolver_leaves_the_last_address() {
        static SILENCE: Mutex<()> = Mutex::new(());
        fn at(port: u16) -> Vec<SocketAddr> {
            vec![([127, 0, 0, 1], port).into()]
        }
        async fn resolves_to(name: &mut Resolver, port: u16) {
            while name.resolve("peer:1").await.ok() != Some(at(port)) {}
        }
        let mut name = Resolver {
            look_up: |_| Ok(at(1)),
            ..Resolver::default()
        };
        resolves_to(&mut name, 1).await;
        name.look_up = |_| Err(io::Error::other("no such name"));
        assert_eq!(name.resolve("peer:1").await.ok(), Some(at(1)));
        let (speak, silent) = std::sync::mpsc::channel::<()>();
        let (is_silent, silenced) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let _held = SILENCE.lock();
            is_silent.send(()).and(Ok(silent.recv()))
        });
        silenced.recv().expect("silent");
        name.look_up = |_| {
            drop(SILENCE.lock());
            Ok(at(2))
        };
        assert_eq!(name.resolve("peer:1").await.ok(), Some(at(1)));
        drop(speak);
        resolves_to(&mut name, 2).await;
        name.look_up = |_| Err(io::Error::other("no such name"));
        assert!(name.resolve("other:1").await.is_err());
    }
}
