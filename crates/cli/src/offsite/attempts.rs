//! Sends each attempt of a request to S3, and notes why the client repeats them.
//!
//! The client retries for minutes and reports only its last failure, so [`Trouble`] tells the
//! cause in the meantime.

use {
    super::location::cause,
    core::time::Duration,
    mosaik::futures::future::BoxFuture,
    object_store::{
        ClientOptions,
        client::{
            HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
            HttpService, ReqwestConnector,
        },
    },
    std::sync::atomic::{AtomicBool, Ordering},
    tokio::{sync::watch, time::Instant},
};

/// Shorter trouble is not worth a message.
const NOTICEABLE: Duration = Duration::from_secs(2);
/// A request of this size is sent well within the read timeout.
const MAX_SMALL_BYTES: usize = 64 << 10;

/// Since when every attempt has failed, and why the last one has.
#[derive(Clone, Debug, Default)]
pub(super) struct Trouble(watch::Sender<Option<(Instant, String)>>);

impl Trouble {
    pub(super) fn lasting(&self) -> Option<String> {
        let (since, why) = self.0.borrow().clone()?;
        (since.elapsed() >= NOTICEABLE).then_some(why)
    }

    fn note(&self, failure: Option<String>) {
        self.0.send_modify(|known| {
            let since = known.as_ref().map_or_else(Instant::now, |known| known.0);
            *known = failure.map(|why| (since, why));
        });
    }
}

impl HttpConnector for Trouble {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let connector = ReqwestConnector::default();
        Ok(HttpClient::new(Attempts {
            small: connector.connect(options)?,
            large: connector.connect(&options.clone().with_read_timeout_disabled())?,
            has_answered: AtomicBool::new(false),
            trouble: self.clone(),
        }))
    }
}

#[derive(Debug)]
struct Attempts {
    small: HttpClient,
    /// The read timeout starts with the request, so it would end a slow upload.
    large: HttpClient,
    has_answered: AtomicBool,
    trouble: Trouble,
}

impl Attempts {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_small = request.body().content_length() <= MAX_SMALL_BYTES;
        let client = if is_small { &self.small } else { &self.large };
        let outcome = client.execute(request).await;
        match outcome {
            Ok(ref response) => {
                self.has_answered.store(true, Ordering::Relaxed);
                let status = response.status();
                let is_busy = status.is_server_error() || matches!(status.as_u16(), 408 | 429);
                self.trouble.note(is_busy.then(|| status.to_string()));
            }
            // The address is probably wrong, and the client does not retry this kind of error.
            Err(error) if !self.has_answered.load(Ordering::Relaxed) => {
                return Err(HttpError::new(HttpErrorKind::Unknown, error));
            }
            Err(ref error) => self.trouble.note(Some(cause(error))),
        }
        outcome
    }
}

impl HttpService for Attempts {
    fn call<'own: 'call, 'call>(
        &'own self,
        request: HttpRequest,
    ) -> BoxFuture<'call, Result<HttpResponse, HttpError>> {
        Box::pin(self.send(request))
    }
}
