//! Channels carry whole messages in order, between authenticated nodes.

use {
    crate::support::{succeeds, two_nodes, within},
    futures::FutureExt,
    mosaik::{
        Bytes, Network,
        channels::{Channel, ChannelError, ConnectError},
    },
};

async fn connected(client: &Network, server: &Network) -> (Channel, Channel) {
    let mut listener = server.channels().listen("test").unwrap();
    let opening = client.channels().connect(server.local().addr(), "test");
    let opened = succeeds("connecting", opening).await;
    let accepted = within("accepting", listener.accept()).await.unwrap();
    assert_eq!(opened.peer(), server.local().id());
    assert_eq!(accepted.peer(), client.local().id());
    (opened, accepted)
}

#[tokio::test]
async fn messages_of_any_size_arrive_in_order_in_both_directions() {
    let (client, server) = two_nodes().await;
    let (opened, accepted) = connected(&client, &server).await;
    let sizes = [0, 1, 4_095, 4_096, 0, 3 << 20, 7, 70_000];
    let messages = sizes.map(|len| (0..len).map(|at| (at * 31 + len) as u8).collect::<Bytes>());
    let ((mut out, mut back), (mut echo, mut heard)) = (opened.split(), accepted.split());
    let sending = async { out.send(messages.clone()).await.unwrap() };
    let echoing = async {
        for _ in sizes {
            let message = heard.recv(3 << 20).await.unwrap();
            echo.send([message]).await.unwrap();
        }
    };
    let reading = async {
        for message in &messages {
            assert!(back.recv(3 << 20).await.unwrap() == message);
        }
    };
    within("the echo", async {
        tokio::join!(sending, echoing, reading)
    })
    .await;
    drop(out);
    let end = within("the end", heard.recv(1)).await;
    assert_eq!(end, Err(ChannelError::Closed));
}

#[tokio::test]
async fn an_oversized_or_cancelled_message_is_not_delivered() {
    let (client, server) = two_nodes().await;
    let (opened, accepted) = connected(&client, &server).await;
    let ((mut sender, _), (_, mut receiver)) = (opened.split(), accepted.split());
    succeeds("sending", sender.send(["four".into()])).await;
    let refused = within("reading", receiver.recv(3)).await;
    assert_eq!(refused, Err(ChannelError::TooLarge { len: 4, max: 3 }));
    assert_eq!(succeeds("reading", receiver.recv(4)).await, "four");

    let large = Bytes::from(vec![0; 48 << 20]);
    assert!(sender.send([large]).now_or_never().is_none());
    assert_eq!(
        sender.send(["next".into()]).await,
        Err(ChannelError::Closed)
    );
    let end = within("the end", receiver.recv(usize::MAX)).await;
    assert_eq!(end, Err(ChannelError::Closed));
}

#[tokio::test]
async fn an_id_has_one_listener_until_it_is_dropped_or_the_network_closes() {
    let (client, server) = two_nodes().await;
    let listener = server.channels().listen("test").unwrap();
    assert!(server.channels().listen("test").is_err());
    drop(listener);
    let opening = client.channels().connect(server.local().addr(), "test");
    let refused = within("connecting", opening).await;
    assert!(matches!(refused, Err(ConnectError::NotListening)));

    let mut listener = server.channels().listen("test").unwrap();
    server.close().await;
    assert!(within("the end", listener.accept()).await.is_none());
}
