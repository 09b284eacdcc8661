//! Tests `mosaik call`, `mosaik pub` and dynamic values against programs with typed functions and
//! streams.

use {
    crate::{programs::program, tool::Place},
    mosaik::{
        Criteria, Digest, Network,
        dynamic::{Shape, Value},
        functions::{CallError, Shapes},
        futures::{SinkExt, StreamExt, stream},
        network::Preset,
        streams::Consumer,
    },
    serde::{Deserialize, Serialize},
    std::{
        process::Stdio,
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
    },
    testkit::{Process, seconds},
    tokio::{task::block_in_place, time::timeout},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    items: Vec<Item>,
    #[serde(default = "one")]
    copies: u8,
    payment: Payment,
    buyer: Option<Digest>,
}

const fn one() -> u8 {
    1
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    price: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Payment {
    Cash,
    Card { number: u128 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Command {
    Stop { after: u32 },
}

fn cash(price: u64) -> Order {
    Order {
        items: vec![Item { price }],
        copies: 1,
        payment: Payment::Cash,
        buyer: None,
    }
}

fn cash_json(price: u64) -> String {
    format!(r#"{{"items":[{{"price":{price}}}],"payment":"Cash"}}"#)
}

const MISFIT: &str = r#"{"items":[{"price":1},{"price":"x"}],"payment":"Cash"}"#;
const WHY: &str = r#"items[1].price: expected u64, found "x""#;

/// A program's node, and the means to run the tool in its network.
struct Program {
    network: Network,
    join: [String; 5],
    place: Place,
}

impl Program {
    async fn new() -> Self {
        let (network, join) = program().await;
        let place = Place::keyed();
        Self {
            network,
            join,
            place,
        }
    }

    fn start(&self, args: &[&str]) -> Process {
        let mut command = self.place.command(&args[..1]);
        Process::start(
            command
                .args(&self.join)
                .args(&args[1..])
                .stdin(Stdio::piped()),
        )
    }

    /// Runs the tool, and returns its exit code, its output and its messages.
    fn run(&self, args: &[&str], input: &str) -> (i32, String, String) {
        finish(self.start(args), input)
    }

    fn consumer<D: mosaik::Datum>(&self, criteria: Criteria) -> Consumer<D> {
        let builder = self.network.streams().consumer::<D>();
        builder
            .with_stream_id("orders")
            .with_criteria(criteria)
            .build()
    }
}

fn finish(mut tool: Process, input: &str) -> (i32, String, String) {
    assert!(input.is_empty() || tool.write(input));
    tool.close_input();
    let status = block_in_place(|| tool.wait(seconds(30)));
    let code = status.code().expect("an exit code");
    (code, tool.lines().join("\n"), tool.said().join("\n"))
}

async fn soon<T>(work: impl Future<Output = T>) -> T {
    timeout(seconds(30), work).await.expect("in time")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_uses_the_types_of_the_handler() {
    let program = Program::new().await;
    let functions = program.network.functions();
    let runs = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&runs);
    let total = functions.handler::<Order, Item, Payment>();
    let _total = total.with_function_id("total").serve(move |order, _| {
        counted.fetch_add(1, Ordering::Relaxed);
        let price = order.items.iter().map(|item| item.price).sum::<u64>();
        let price = price * u64::from(order.copies);
        std::future::ready(match order.payment {
            Payment::Cash => Ok(Item { price }),
            card @ Payment::Card { .. } => Err(card),
        })
    });
    let count = functions.handler::<(), u8, ()>().with_function_id("count");
    let _count = count.serve_stream(|(), _| stream::iter([Ok(1), Ok(2)]));
    let stop = functions
        .handler::<Command, String, ()>()
        .with_function_id("stop");
    let _stop = stop.serve(|command, _| async move { Ok(format!("{command:?}")) });
    let echo = functions
        .handler::<String, String, String>()
        .with_function_id("echo");
    let _echo = echo.serve(|text, _| async { Ok(text) });

    let kind = functions
        .handler::<serde_json::Value, bool, ()>()
        .with_function_id("is-string");
    let _kind = kind.serve(|value, _| async move { Ok(value.is_string()) });

    let answer = |args: &[&str], input: &str| {
        let (code, out, said) = program.run(&[&["call"], args].concat(), input);
        assert_eq!(code, 0, "{said}");
        out
    };
    let refusal = |args: &[&str]| {
        let (code, out, said) = program.run(&[&["call"], args].concat(), "");
        assert!(code == 1 && out.is_empty(), "{code}: {out}{said}");
        said
    };
    let saved = format!("\u{feff}{}\r\n", cash_json(7));
    assert_eq!(answer(&["total"], &saved), r#"{"price":7}"#);
    let card = format!(r#"{{"Card":{{"number":{}}}}}"#, u128::MAX);
    let said = refusal(&["total", &format!(r#"{{"items":[],"payment":{card}}}"#)]);
    assert!(said.ends_with(&card), "{said}");
    let said = refusal(&["total", MISFIT]);
    assert!(said.contains(WHY), "{said}");
    let said = refusal(&["total", "7", "--type=u8"]);
    assert!(said.contains("--show-types"), "{said}");
    let types = answer(&["total", "--show-types"], "");
    assert!(types.contains("\nresponse: { price: u64 }\n"), "{types}");
    assert_eq!(runs.load(Ordering::Relaxed), 2);

    // A handler that does not tell its shapes is called like this, with field names.
    let unchecked = answer(&["total", "--type=anything"], &cash_json(8));
    assert_eq!(unchecked, r#"{"price":8}"#);
    assert_eq!(answer(&["count"], ""), "1\n2");
    assert_eq!(answer(&["is-string", "42"], ""), "true", "as released");
    assert_eq!(answer(&["is-string", "--json", "42"], ""), "false");
    let stop = answer(&["stop", r#"{"kind":"Stop","after":3}"#], "");
    assert_eq!(stop, r#""Stop { after: 3 }""#);
    assert_eq!(answer(&["echo", r#""a\tb""#], ""), r#""a\tb""#);
    assert_eq!(answer(&["echo", "--json", r#""\u0061""#], ""), r#""a""#);
    program.network.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pub_uses_the_type_of_the_subscriber_and_refuses_lines_that_do_not_fit() {
    let program = Program::new().await;
    let mut orders = program.consumer::<Order>(Criteria::default());
    let buyer = Digest::hash(b"buyer");
    let selection = format!("payment == 'Card' and buyer == '{buyer}'");
    let mut by_card = program.consumer::<Order>(selection.parse().expect("a selection"));
    let card = Order {
        payment: Payment::Card { number: 4 },
        buyer: Some(buyer),
        ..cash(2)
    };
    let card_json = serde_json::to_string(&card).expect("JSON");
    let input = format!(
        "\u{feff}{}\r\n\r\n{MISFIT}\r\n{{\"items\"\r\n{card_json}",
        cash_json(1)
    );
    let (code, _, said) = program.run(&["pub", "orders", "--wait=2"], &input);
    assert_eq!(code, 1, "{said}");
    for message in [
        &format!("line 3: {WHY}"),
        "line 4: invalid JSON",
        "2 lines were refused",
    ] {
        assert!(said.contains(message), "{said}");
    }
    assert_eq!(soon(orders.recv()).await, Some(cash(1)));
    assert_eq!(soon(orders.recv()).await, Some(card.clone()));
    assert_eq!(soon(by_card.recv()).await, Some(card));
    program.network.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pub_names_the_flags_for_a_typed_subscriber_that_comes_late() {
    let program = Program::new().await;
    let text = program.start(&["pub", "orders", "--wait=0"]);
    let mut orders = program.consumer::<Order>(Criteria::default());
    let shape = block_in_place(|| {
        text.wait_said("the flags", |line| {
            let (_, shape) = line.split_once("pass --json or --type ")?;
            Some(shape.trim_matches('\'').to_owned())
        })
    });
    assert_eq!(finish(text, "").0, 0);
    let (code, _, said) = program.run(&["pub", "orders", "--type", &shape], &cash_json(5));
    assert_eq!(code, 0, "{said}");
    assert_eq!(soon(orders.recv()).await, Some(cash(5)));
    program.network.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pub_sends_json_to_subscribers_that_read_anything() {
    let program = Program::new().await;
    let mut commands = program.consumer::<Command>(Criteria::default());
    let input = "stop\n{\"after\":3,\"kind\":\"Stop\"}\n";
    let (code, _, said) = program.run(&["pub", "orders"], &input[5..]);
    assert!(said.contains("pass --json"), "{code}: {said}");
    let (code, _, said) = program.run(&["pub", "orders", "--json"], input);
    assert!(code == 1 && said.contains("line 1: invalid JSON"), "{said}");
    assert_eq!(
        soon(commands.recv()).await,
        Some(Command::Stop { after: 3 })
    );

    // A typed subscriber that comes second is still protected from lines that do not fit.
    let publisher = program.start(&["pub", "orders", "--json", "--wait=2"]);
    drop(commands);
    let anything = program.consumer::<Value>(Criteria::default());
    soon(anything.when().subscribed()).await;
    let mut orders = program.consumer::<Order>(Criteria::default());
    soon(orders.when().subscribed()).await;
    let (code, _, said) = finish(publisher, &format!("{MISFIT}\n{}", cash_json(6)));
    assert!(code == 1 && said.contains(WHY), "{said}");
    assert_eq!(soon(orders.recv()).await, Some(cash(6)));
    program.network.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dynamic_and_typed_nodes_cannot_tell_each_other_apart() {
    let (typed, _) = program().await;
    let dynamic = Network::builder(*typed.network_id())
        .with_preset(Preset::Isolated)
        .with_network_key(testkit::NETWORK_KEY);
    let dynamic = dynamic.build().await.expect("a network");
    let synced = dynamic.discovery().sync_with(typed.local().addr());
    soon(synced).await.expect("the nodes meet");
    let shape = |text: &str| text.parse::<Shape>().expect("a shape");
    let json = |text: &str| Value::from_json(text).expect("JSON");

    // A consumer converts items to its shape, and learns the producer's.
    let narrow = dynamic.streams().consumer::<Value>().with_stream_id("in");
    let mut narrow = narrow
        .with_shape(shape("{ copies: f64, note: optional text }"))
        .build();
    let producer = typed.streams().producer::<Order>().with_stream_id("in");
    let mut producer = producer.build().expect("a producer");
    soon(producer.send(cash(1))).await.expect("sent");
    let item = soon(narrow.recv()).await.expect("an item");
    assert_eq!(item.to_json(), r#"{"copies":1.0,"note":null}"#);
    assert_eq!(narrow.producer_shape(), Shape::of::<Order>());

    // A producer refuses values that do not fit, and selects from its history.
    let prices = dynamic.streams().producer::<Value>().with_stream_id("out");
    let prices = prices.with_shape(shape("{ price: u64 }")).with_history(4);
    let mut prices = prices
        .online_when(|when| when.minimum_of(0))
        .build()
        .expect("a producer");
    assert!(soon(prices.send(json(r#"{"price":-1}"#))).await.is_err());
    for price in [r#"{"price":9}"#, r#"{"price":2}"#] {
        soon(prices.send(json(price))).await.expect("sent");
    }
    let late = typed.streams().consumer::<Item>().with_stream_id("out");
    let mut late = late
        .with_criteria(Criteria::field("price").gt(5).last(1))
        .build();
    assert_eq!(soon(late.next()).await, Some(Item { price: 9 }));

    // A handler answers in its shapes, and a response that does not fit fails the call.
    let shapes = Shapes::new(
        shape("{ price: i128 }"),
        shape("{ price: u8 }"),
        shape("nothing"),
    );
    let echo = dynamic.functions().handler::<Value, Value, Value>();
    let echo = echo.with_function_id("echo").with_shapes(shapes.clone());
    let _echo = echo.serve(|request, _| async { Ok(request) });
    let caller = typed.functions().caller::<Item, Item, ()>();
    let caller = caller.with_function_id("echo").build();
    assert_eq!(
        soon(caller.handler_shapes()).await.expect("shapes"),
        Some(shapes)
    );
    let answer = soon(caller.call(Item { price: 255 })).await;
    assert_eq!(answer.expect("an answer"), Item { price: 255 });
    let answer = soon(caller.call(Item { price: 256 })).await;
    assert!(matches!(answer, Err(CallError::Rejected(_))), "{answer:?}");

    // Only admitted callers learn the shapes.
    let closed = dynamic
        .functions()
        .handler::<Item, Item, ()>()
        .require(|_| false);
    let _closed = closed
        .with_function_id("closed")
        .serve(|item, _| async { Ok(item) });
    let caller = typed.functions().caller::<Value, Value, Value>();
    let caller = caller.with_function_id("closed").build();
    let shapes = soon(caller.handler_shapes()).await;
    assert!(matches!(shapes, Err(CallError::Rejected(_))), "{shapes:?}");
    tokio::join!(typed.close(), dynamic.close());
}
