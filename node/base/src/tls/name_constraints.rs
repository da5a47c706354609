//! Applies name constraints to the host names and mail addresses in subjects.
//!
//! webpki applies them only to subjectAltName, but a client's user is its subject. As in Java, a subject counts only
//! where no subjectAltName takes its place, and only the constraints of intermediate authorities apply to it.

use x509_parser::prelude::{GeneralName, GeneralSubtree, NameConstraints, X509Certificate};

fn alternative_names<'a>(of: &'a X509Certificate) -> &'a [GeneralName<'a>] {
    let extension = of.subject_alternative_name().ok().flatten();
    extension.map_or(&[], |it| &it.value.general_names)
}

/// A name without a dot, such as `alice`, is no host for OpenSSL.
fn is_host(name: &str) -> bool {
    let is_label = |it: &str| {
        it.starts_with(|first: char| first.is_ascii_alphanumeric())
            && it
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || it == b'-')
    };
    name.contains('.')
        && name.split('.').all(is_label)
        && name.parse::<std::net::Ipv4Addr>().is_err()
}

fn host_in_subject<'a>(of: &'a X509Certificate) -> Option<GeneralName<'a>> {
    let has_host = (alternative_names(of).iter()).any(|it| matches!(it, GeneralName::DNSName(_)));
    let name = of.subject().iter_common_name().last()?.as_str().ok()?;
    (!has_host && is_host(name)).then_some(GeneralName::DNSName(name))
}

fn addresses_in_subject<'a>(of: &'a X509Certificate) -> impl Iterator<Item = GeneralName<'a>> {
    let addresses = of.subject().iter_email().filter_map(|it| it.as_str().ok());
    addresses
        .filter(|_| alternative_names(of).is_empty())
        .map(GeneralName::RFC822Name)
}

/// Whether the name lies in the subtree (RFC 5280, 4.2.1.10). `None` if they are of different types.
fn is_within(name: &GeneralName, subtree: &GeneralSubtree) -> Option<bool> {
    use GeneralName::{DNSName, RFC822Name};
    let (text, base, separator) = match (name, &subtree.base) {
        (DNSName(text), DNSName(base)) => (text, base, '.'),
        (RFC822Name(text), RFC822Name(base)) => (text, base, '@'),
        _ => return None,
    };
    let (text, base) = (text.to_ascii_lowercase(), base.to_ascii_lowercase());
    let is_open = base.is_empty() || base.starts_with('.');
    let prefix = text.strip_suffix(&base);
    Some(prefix.is_some_and(|it| is_open || it.is_empty() || it.ends_with(separator)))
}

fn allows(constraints: &NameConstraints, name: &GeneralName) -> bool {
    let [permitted, excluded] = [
        &constraints.permitted_subtrees,
        &constraints.excluded_subtrees,
    ]
    .map(|subtrees| {
        Vec::from_iter(
            subtrees
                .iter()
                .flatten()
                .filter_map(|it| is_within(name, it)),
        )
    });
    (permitted.is_empty() || permitted.contains(&true)) && !excluded.contains(&true)
}

/// Whether each intermediate authority allows the subjects below it. The first of them has signed `own`.
pub fn allow_subjects(own: &X509Certificate, intermediates: &[X509Certificate]) -> bool {
    let mut names = Vec::from_iter(addresses_in_subject(own).chain(host_in_subject(own)));
    for issuer in intermediates {
        if let Ok(Some(constraints)) = issuer.name_constraints()
            && !names.iter().all(|it| allows(constraints.value, it))
        {
            return false;
        }
        names.extend(addresses_in_subject(issuer));
    }
    true
}
