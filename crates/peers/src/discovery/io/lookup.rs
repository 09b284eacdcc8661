//! [`CatalogLookup`]: lets iroh dial peers by id, with the addresses that discovery knows.

use {
    crate::{
        discovery::Catalog,
        transport::address_book::found,
        util::{BoundedMap, PeerId},
    },
    futures::stream::BoxStream,
    iroh::{
        EndpointAddr,
        address_lookup::{AddressLookup, Error, Item},
    },
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::sync::watch,
};

/// Maximum number of address hints. The oldest is evicted first.
const MAX_HINTS: usize = 4_096;

/// Resolves peer ids from the catalog and from address hints.
#[derive(Clone, Debug)]
pub(in crate::discovery) struct CatalogLookup {
    catalog: watch::Receiver<Catalog>,
    hints: Hints,
}

/// Unverified addresses of peers that are not in the catalog yet.
#[derive(Clone, Debug, Default)]
pub(in crate::discovery) struct Hints(Arc<Mutex<BoundedMap<PeerId, EndpointAddr, MAX_HINTS>>>);

impl CatalogLookup {
    pub(in crate::discovery) const fn new(catalog: watch::Receiver<Catalog>, hints: Hints) -> Self {
        Self { catalog, hints }
    }

    fn address(&self, peer: &PeerId) -> Option<EndpointAddr> {
        let known = self
            .catalog
            .borrow()
            .get(peer)
            .map(|entry| entry.address().clone());
        let hinted = self.hints.get(peer);
        let address = match (known, hinted) {
            // The peer's entry may be outdated, so try both sets of addresses.
            (Some(known), Some(hinted)) => known.with_addrs(hinted.addrs),
            (known, hinted) => known.or(hinted)?,
        };
        (!address.is_empty()).then_some(address)
    }
}

impl AddressLookup for CatalogLookup {
    fn resolve(&self, peer: PeerId) -> Option<BoxStream<'static, Result<Item, Error>>> {
        Some(found(self.address(&peer)?, "mosaik-catalog"))
    }
}

impl Hints {
    /// Stores an address hint, replacing the peer's previous one.
    pub(in crate::discovery) fn put(&self, address: EndpointAddr) {
        if !address.is_empty() {
            self.0.lock().insert(address.id, address);
        }
    }

    fn get(&self, peer: &PeerId) -> Option<EndpointAddr> {
        self.0.lock().get(peer).cloned()
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{discovery::PeerEntry, util::NetworkId},
        futures::StreamExt,
        iroh::SecretKey,
    };

    fn secret(n: u32) -> SecretKey {
        let mut bytes = [0; 32];
        bytes[..4].copy_from_slice(&n.to_le_bytes());
        SecretKey::from_bytes(&bytes)
    }

    fn address(n: u32, port: u16) -> EndpointAddr {
        EndpointAddr::new(secret(n).public()).with_ip_addr(([127, 0, 0, 1], port).into())
    }

    #[tokio::test]
    async fn catalog_and_hints_are_both_tried() {
        let entry = |n, port| PeerEntry::starting_now(NetworkId::from("net"), address(n, port));
        let local = entry(1, 1).sign(&secret(1)).unwrap();
        let mut catalog = Catalog::new(Arc::new(local));
        catalog.put_signed(Arc::new(entry(2, 2).sign(&secret(2)).unwrap()));
        let (_keep, receiver) = watch::channel(catalog);
        let hints = Hints::default();
        let lookup = CatalogLookup::new(receiver, hints.clone());
        hints.put(address(2, 22));
        hints.put(address(3, 3));
        hints.put(EndpointAddr::new(secret(4).public()));
        assert_eq!(
            lookup
                .address(&secret(2).public())
                .unwrap()
                .ip_addrs()
                .count(),
            2
        );
        assert!(lookup.resolve(secret(4).public()).is_none());
        let mut found = lookup.resolve(secret(3).public()).unwrap();
        assert_eq!(
            found.next().await.unwrap().unwrap().to_endpoint_addr(),
            address(3, 3)
        );
    }

    #[test]
    fn the_oldest_hint_is_forgotten() {
        let hints = Hints::default();
        for n in 0..=MAX_HINTS as u32 {
            hints.put(address(n, 1));
        }
        assert!(hints.get(&secret(0).public()).is_none());
        assert!(hints.get(&secret(1).public()).is_some());
        assert!(hints.get(&secret(MAX_HINTS as u32).public()).is_some());
    }
}
