//! [`Declaration`]: what [`machine!`](crate::machine) says about a machine.

use super::{Config, Machine};

/// Names a machine of the type `M`, and has its settings. [`machine!`](crate::machine) and
/// [deployments](crate::deployments::DeployedMachine) implement this trait, so that generic code
/// such as `mosaik_cli::Program` can open the machine.
// `M` is no associated type, because a public declaration could not have a private one.
pub trait Declaration<M: Machine>: Send + 'static {
    /// Returns the machine's name.
    fn name(&self) -> String;

    /// Returns the machine's settings.
    fn config(&self) -> Config;
}

#[cfg(test)]
#[allow(private_interfaces, reason = "such a declaration must keep compiling")]
mod tests {
    use {
        super::*,
        crate::machines::Context,
        serde::{Deserialize, Serialize},
    };

    #[derive(Default, Serialize, Deserialize)]
    struct Private;

    impl Machine for Private {
        type Answer = ();
        type Command = ();
        type Outcome = ();
        type Output = ();
        type Query = ();

        fn apply(&mut self, (): (), _: &mut Context<'_, Self>) {}

        fn query(&self, (): ()) {}
    }

    crate::machine!(pub(crate) Regional = Private, format!("bank-{}", 7), shards: 4);

    #[test]
    fn a_declaration_may_have_a_private_machine_and_a_computed_name() {
        fn read<M: Machine, D: Declaration<M>>(declaration: &D) -> (String, u32) {
            (declaration.name(), declaration.config().shards().unwrap())
        }
        assert_eq!(read(&Regional), ("bank-7".to_owned(), 4));
    }
}
