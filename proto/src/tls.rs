//! The algorithms of all TLS connections.

use rustls::NamedGroup;
use rustls::crypto::CryptoProvider;

/// Returns those of `ring`, which has no post-quantum key exchange. The provider that has one adds a large C library
/// to each build and to the binary.
#[expect(deprecated, reason = "rustls deprecates `ring` for that lack")]
pub fn provider() -> CryptoProvider {
    let mut provider = rustls::crypto::ring::default_provider();
    // rustls prefers P-384, with which `ring` takes many times as long for a handshake as with X25519.
    provider.kx_groups.sort_by_key(|group| group.name() == NamedGroup::secp384r1);
    provider
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slow_key_exchange_is_the_last_choice() {
        let groups = Vec::from_iter(provider().kx_groups.iter().map(|it| it.name()));
        assert_eq!(groups, [NamedGroup::X25519, NamedGroup::secp256r1, NamedGroup::secp384r1]);
    }
}
