//! The three programs. Only the wallet prints a note, because a guest's console goes to its host.

use {
    crate::setup::{Failure, Setup},
    mosaik::{collections::Map, functions::Caller, shutdown_signal, zones::Member},
    serde::{Deserialize, Serialize},
    std::{io, time::Duration},
    tokio::task::block_in_place,
};

/// Both requests can be repeated safely, so a caller may retry after any failure.
#[derive(Clone, Serialize, Deserialize)]
enum Request {
    Put(String, String),
    Get(String),
}

#[derive(Clone, Serialize, Deserialize)]
struct FromWallet {
    account: String,
    request: Request,
}

type Note = Option<String>;

async fn serve_until_stopped(member: &Member) {
    tokio::select! {
        () = member.evicted() => println!("evicted"),
        () = shutdown_signal() => {}
    }
}

pub(crate) async fn gateway(setup: &Setup, number: u64) -> Result<(), Failure> {
    let network = setup.network().await?;
    let joining = setup.gateway.join(&network, None);
    let gateway = joining
        .with_source(setup.processor(&setup.gateway, number))
        .await?;

    let corridor = setup.corridor();
    let vault: Caller<Request, Note, String> = corridor.caller(&gateway)?;
    let _handler = corridor
        .handler(&gateway)?
        .serve(move |call: FromWallet, _| {
            let vault = vault.clone();
            async move {
                if call.account != "alice" {
                    return Err("unknown account".to_owned());
                }
                vault
                    .call(call.request)
                    .await
                    .map_err(|error| error.to_string())
            }
        })?;
    println!("gateway {number} is a member");

    serve_until_stopped(&gateway).await;
    gateway.close().await;
    network.close().await;
    Ok(())
}

pub(crate) async fn vault(setup: &Setup, number: u64) -> Result<(), Failure> {
    let network = setup.network().await?;
    let joining = setup
        .vault
        .join(&network, None)
        .with_data_dir(setup.data_dir(number));
    let vault = joining
        .with_source(setup.processor(&setup.vault, number))
        .await?;

    let notes = Map::<String, String>::writer(&vault, "notes");
    notes.when().online().await;
    let _handler = setup
        .corridor()
        .handler(&vault)?
        .serve(move |request: Request, _| {
            let notes = notes.clone();
            async move {
                let answer = match request {
                    Request::Put(key, text) => notes.insert(key, text).await.ok().map(|_| None),
                    Request::Get(key) => notes.get_strong(&key).await.ok(),
                };
                answer.ok_or_else(|| "the vault is unavailable".to_owned())
            }
        })?;
    let report = async {
        // Another member may be restarted only once this one votes.
        while vault.can_lose() == 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        println!("vault {number} votes");
        std::future::pending::<()>().await;
    };

    tokio::select! {
        () = serve_until_stopped(&vault) => {}
        () = report => {}
    }
    vault.close().await;
    network.close().await;
    Ok(())
}

pub(crate) async fn wallet(setup: &Setup) -> Result<(), Failure> {
    let network = setup.network().await?;
    let gateway: Caller<FromWallet, Note, String> = setup.corridor().call(&network).await?;
    while let Some(line) = block_in_place(|| io::stdin().lines().next()).transpose()? {
        let request = match line.trim().splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["put", key, text] => Request::Put(key.to_owned(), text.to_owned()),
            ["get", key] => Request::Get(key.to_owned()),
            _ => return Err("expected `put KEY TEXT` or `get KEY`".into()),
        };
        let call = FromWallet {
            account: "alice".to_owned(),
            request,
        };
        let note = loop {
            match gateway
                .call_with_timeout(call.clone(), Duration::from_secs(3))
                .await
            {
                Ok(note) => break note,
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        };
        match call.request {
            Request::Put(key, _) => println!("stored {key}"),
            Request::Get(key) => println!("{key}: {}", note.as_deref().unwrap_or("nothing")),
        }
    }
    network.close().await;
    Ok(())
}
