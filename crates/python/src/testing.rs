//! [`TestServer`]: the temporary server of a test's network.

use {
    crate::{
        failure::{Kind, Result},
        operation::Operation,
        runtime::{self, Owned, in_background},
    },
    mosaik::testing::TestNetwork,
    parking_lot::Mutex,
    pyo3::prelude::*,
};

#[pyclass(frozen)]
pub(crate) struct TestServer {
    #[pyo3(get)]
    name: String,
    network: Owned<Mutex<Option<TestNetwork>>>,
}

#[pymethods]
impl TestServer {
    #[staticmethod]
    fn start() -> Operation {
        let start = async {
            let network = TestNetwork::start()
                .await
                .map_err(|why| Kind::Other.of(why))?;
            Ok(Self {
                name: network.name().to_owned(),
                network: Owned::new(Mutex::new(Some(network))),
            })
        };
        Operation::new("the test's server", None, in_background(start))
    }

    fn close(&self) -> Result<Operation> {
        let _runtime = runtime::enter()?;
        let network = self.network.lock().take();
        let close = async {
            match network {
                Some(network) => network.close().await.map_err(|why| Kind::Other.of(why)),
                None => Ok(()),
            }
        };
        Ok(Operation::new(
            "the test's server",
            None,
            in_background(close),
        ))
    }
}
