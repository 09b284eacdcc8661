//! Awaitable conditions on peers: a minimum count, required tags and predicates. Each subsystem
//! declares its own condition type with [`conditions!`].

use {
    crate::{peer::PeerEntry, primitives::Tag, tickets},
    core::future::Future,
    std::sync::Arc,
    tokio::sync::watch,
};

#[doc(hidden)]
pub type Predicate = Arc<dyn Fn(&PeerEntry) -> bool + Send + Sync>;

#[derive(Clone, Default)]
#[doc(hidden)]
pub struct Filter {
    pub tags: Vec<Tag>,
    pub predicates: Vec<Predicate>,
}

impl Filter {
    pub const fn new() -> Self {
        Self {
            tags: Vec::new(),
            predicates: Vec::new(),
        }
    }

    pub fn takes(&self, peer: &PeerEntry) -> bool {
        self.tags.iter().all(|tag| peer.tags().contains(tag))
            && self
                .predicates
                .iter()
                .all(|predicate| tickets::is_met("a condition's predicate", || predicate(peer)))
    }
}

/// Resolves when the watched flag equals `wanted`. A closed channel counts as `false`.
pub fn becomes(
    online: &watch::Receiver<bool>,
    wanted: bool,
) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
    let mut online = online.clone();
    async move {
        if online.wait_for(|online| *online == wanted).await.is_err() && wanted {
            std::future::pending::<()>().await;
        }
    }
}

/// Declares a condition type over the values of a watched map.
///
/// `peer` maps a value to its peer. The optional `counts` filters the values.
#[macro_export]
macro_rules! conditions {
    (
        $(#[$doc:meta])*
        pub struct $name:ident on $map:ty, peer: $peer:expr $(, counts: $counts:expr)?;
        $(#[$minimum_doc:meta])* minimum_of;
        $(#[$tags_doc:meta])* with_tags;
        $(#[$predicate_doc:meta])* with_predicate;
        $(#[$future_doc:meta])* Future;
    ) => {
        $(#[$doc])*
        pub struct $name {
            watched: ::tokio::sync::watch::Receiver<::std::sync::Arc<$map>>,
            minimum: usize,
            filter: $crate::discovery::conditions::Filter,
            negated: bool,
            waiting: Option<::sync_wrapper::SyncWrapper<::futures::future::BoxFuture<'static, ()>>>,
        }

        impl $name {
            #[doc(hidden)] pub const fn new(
                watched: ::tokio::sync::watch::Receiver<::std::sync::Arc<$map>>,
                minimum: usize,
            ) -> Self {
                Self {
                    watched,
                    minimum,
                    filter: $crate::discovery::conditions::Filter::new(),
                    negated: false,
                    waiting: None,
                }
            }

            $(#[$minimum_doc])*
            #[must_use]
            pub const fn minimum_of(mut self, min: usize) -> Self {
                self.minimum = min;
                self
            }

            $(#[$tags_doc])*
            #[must_use]
            pub fn with_tags<V>(
                mut self,
                tags: impl $crate::primitives::IntoIterOrSingle<$crate::primitives::Tag, V>,
            ) -> Self {
                self.filter.tags.extend(tags.iterator());
                self
            }

            $(#[$predicate_doc])*
            #[must_use]
            pub fn with_predicate<F>(mut self, predicate: F) -> Self
            where
                F: Fn(&$crate::peer::PeerEntry) -> bool + Send + Sync + 'static,
            {
                self.filter.predicates.push(::std::sync::Arc::new(predicate));
                self
            }

            /// Whether the condition is met now.
            pub fn is_condition_met(&self) -> bool {
                self.is_met_by(&self.watched.borrow())
            }

            /// Returns the negation of this condition.
            #[must_use]
            pub const fn unmet(mut self) -> Self {
                self.negated = !self.negated;
                self
            }

            #[doc(hidden)] pub fn is_met_by(&self, map: &$map) -> bool {
                let found = map.values();
                $(let found = found.filter(|one| $counts(one));)?
                let found = found.filter(|one| self.filter.takes($peer(one)));
                let enough = self.minimum == 0 || found.take(self.minimum).count() == self.minimum;
                enough != self.negated
            }
        }

        impl Clone for $name {
            fn clone(&self) -> Self {
                Self {
                    watched: self.watched.clone(),
                    minimum: self.minimum,
                    filter: self.filter.clone(),
                    negated: self.negated,
                    waiting: None,
                }
            }
        }

        impl ::core::fmt::Debug for $name {
            fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                f.debug_struct(stringify!($name))
                    .field("minimum", &self.minimum)
                    .field("tags", &self.filter.tags)
                    .field("predicates", &self.filter.predicates.len())
                    .field("negated", &self.negated)
                    .field("met", &self.is_condition_met())
                    .finish_non_exhaustive()
            }
        }

        /// Two conditions are equal when both are met or neither is.
        impl PartialEq for $name {
            fn eq(&self, other: &Self) -> bool {
                self.is_condition_met() == other.is_condition_met()
            }
        }

        impl PartialEq<bool> for $name {
            fn eq(&self, met: &bool) -> bool {
                self.is_condition_met() == *met
            }
        }

        $(#[$future_doc])*
        impl ::core::future::Future for $name {
            type Output = ();

            fn poll(
                mut self: ::core::pin::Pin<&mut Self>,
                cx: &mut ::core::task::Context<'_>,
            ) -> ::core::task::Poll<()> {
                use {::core::task::Poll, ::futures::FutureExt};
                loop {
                    if let Some(waiting) = &mut self.waiting {
                        match waiting.get_mut().poll_unpin(cx) {
                            Poll::Pending => return Poll::Pending,
                            Poll::Ready(()) => self.waiting = None,
                        }
                    }
                    // Mark the value as seen before evaluating it, so that no change is missed.
                    let map = ::std::sync::Arc::clone(&self.watched.borrow_and_update());
                    if self.is_met_by(&map) {
                        return Poll::Ready(());
                    }
                    let mut changes = self.watched.clone();
                    let changed = async move {
                        if changes.changed().await.is_err() {
                            ::std::future::pending::<()>().await;
                        }
                    };
                    self.waiting = Some(::sync_wrapper::SyncWrapper::new(changed.boxed()));
                }
            }
        }
    };
}

pub use conditions;
