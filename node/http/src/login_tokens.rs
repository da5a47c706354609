//! The tokens with which the console stays logged in across a reload.
//!
//! A token is a random key. The broker keeps the login's SASL message encrypted under it, and keeps only a hash of the
//! token. So neither the browser nor the broker stores the password. The core still checks that message as it checks any
//! login, and so a token ends with its user or password.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::Bytes;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use seedlog_base::random::{self, RandomError};
use seedlog_core::principal::Principal;
use seedlog_core::sasl::Mechanism;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

const LIFETIME: Duration = Duration::from_secs(8 * 3_600);
/// Beyond these numbers a new token replaces the oldest.
const TOKENS_MAX: usize = 1_000;
const TOKENS_OF_USER_MAX: usize = 20;

/// The hash of a token.
pub type TokenId = [u8; 32];

struct Entry {
    listener: usize,
    principal: Principal,
    mechanism: Mechanism,
    sealed: Vec<u8>,
    until: Instant,
}

#[derive(Default)]
pub struct Tokens(BTreeMap<TokenId, Entry>);

fn key(token: &[u8]) -> Option<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, token)
        .ok()
        .map(LessSafeKey::new)
}

/// Each key seals only one message.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

impl Tokens {
    pub fn issue(
        &mut self,
        now: Instant,
        listener: usize,
        principal: Principal,
        (mechanism, message): &(Mechanism, Bytes),
    ) -> Result<String, RandomError> {
        self.0.retain(|_, it| now < it.until);
        self.make_room(TOKENS_OF_USER_MAX, |it| it.principal == principal);
        self.make_room(TOKENS_MAX, |_| true);
        let mut token = [0; 32];
        random::fill(&mut token)?;
        let mut sealed = message.to_vec();
        let key = key(&token).expect("the cipher takes 32 bytes");
        (key.seal_in_place_append_tag(nonce(), Aad::empty(), &mut sealed))
            .expect("the message is short");
        let entry = Entry {
            listener,
            principal,
            mechanism: *mechanism,
            sealed,
            until: now + LIFETIME,
        };
        self.0.insert(Sha256::digest(token).into(), entry);
        Ok(BASE64_URL_SAFE_NO_PAD.encode(token))
    }

    /// Removes the oldest of these tokens if there are `most` of them.
    fn make_room(&mut self, most: usize, counts: impl Fn(&Entry) -> bool) {
        let counted = || self.0.iter().filter(|(_, it)| counts(it));
        let oldest = counted().min_by_key(|(_, it)| it.until).map(|(id, _)| *id);
        if let Some(id) = oldest.filter(|_| counted().count() >= most) {
            self.0.remove(&id);
        }
    }

    /// The SASL message of a token of this listener. The caller also checks [`Tokens::is_valid`].
    pub fn open(&self, listener: usize, token: &str) -> Option<(TokenId, (Mechanism, Bytes))> {
        let token = BASE64_URL_SAFE_NO_PAD.decode(token).ok()?;
        let id = Sha256::digest(&token).into();
        let entry = self.0.get(&id).filter(|it| it.listener == listener)?;
        let mut sealed = entry.sealed.clone();
        let message = key(&token)?
            .open_in_place(nonce(), Aad::empty(), &mut sealed)
            .ok()?;
        Some((id, (entry.mechanism, Bytes::copy_from_slice(message))))
    }

    pub fn is_valid(&self, now: Instant, id: &TokenId) -> bool {
        self.0.get(id).is_some_and(|it| now < it.until)
    }

    pub fn revoke(&mut self, id: &TokenId) {
        self.0.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn issue(tokens: &mut Tokens, now: Instant, user: &str) -> String {
        let sasl = (Mechanism::Plain, Bytes::from("\0ann\0hunter2"));
        let principal = Principal::user(user).expect("a name");
        tokens
            .issue(now, 1, principal, &sasl)
            .expect("random bytes")
    }

    #[test]
    fn a_token_opens_its_login_on_its_listener_until_it_expires() {
        let (mut tokens, now) = (Tokens::default(), Instant::now());
        let token = issue(&mut tokens, now, "ann");
        let (id, (_, message)) = tokens.open(1, &token).expect("opened");
        assert_eq!(message, "\0ann\0hunter2");
        assert!(!tokens.0[&id].sealed.windows(7).any(|it| it == b"hunter2"));
        assert!(tokens.open(0, &token).is_none() && tokens.open(1, &"A".repeat(43)).is_none());
        assert!(tokens.is_valid(now + LIFETIME / 2, &id) && !tokens.is_valid(now + LIFETIME, &id));
    }

    #[test]
    fn a_user_with_too_many_tokens_loses_its_own_oldest() {
        let (mut tokens, now) = (Tokens::default(), Instant::now());
        let other = issue(&mut tokens, now, "bob");
        let at = |nth| now + Duration::from_secs(nth as u64);
        let own =
            Vec::from_iter((0..=TOKENS_OF_USER_MAX).map(|it| issue(&mut tokens, at(it), "ann")));
        assert_eq!(
            [&other, &own[0], &own[1]].map(|it| tokens.open(1, it).is_some()),
            [true, false, true]
        );
        for nth in 0..TOKENS_MAX {
            issue(&mut tokens, at(nth), &nth.to_string());
        }
        assert_eq!(tokens.0.len(), TOKENS_MAX);
    }
}
