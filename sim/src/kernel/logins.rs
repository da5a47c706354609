//! The checks of passwords and tokens that `node` runs on its login thread.

use seedlog_core::contract::{LoginCheck, LoginResult, TokenClaims};

use crate::wire::token;

/// Checks a password or a token. Passwords are really hashed, but tokens have no signature.
pub fn run(check: LoginCheck) -> LoginResult {
    match check {
        LoginCheck::Password {
            hash,
            credential,
            password,
        } => LoginResult::Password(credential.is_of(hash, &password)),
        LoginCheck::Token(secret) => {
            let claims = token::read(&secret).map(|(user, expires_ms)| TokenClaims {
                subject: user.into(),
                user: user.into(),
                not_before_ms: None,
                expires_ms,
            });
            LoginResult::Token(claims.ok_or("the token is not signed"))
        }
    }
}
