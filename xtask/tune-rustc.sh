#!/usr/bin/env bash
# Adds the flags for the tests' build that a Cargo profile cannot express. `cargo xtask` makes Cargo
# call this script for the workspace's crates, with the compiler's command line as its arguments.
set -eu
case " $* " in
*" --print"* | *" incremental="* | *" codegen-units="* | *" opt-level=3 "*) ;;
# Each codegen unit compiles its own copy of the inline functions that it calls.
*" --crate-name "*) set -- "$@" -C codegen-units=4 ;;
esac
case " $* " in
# Cargo's questions about the compiler, and release builds.
*" --print"* | *" opt-level=3 "*) ;;
# The whole test suite repays optimising the core libraries, but not their unit tests. Level 2 takes
# twice as long to compile as "z" and runs three times as fast, which pays only for the busiest crates.
*" --crate-type lib "*)
    case ${CARGO_PKG_NAME:-} in
    mosaik-primitives | mosaik-protocol | mosaik-sim | mosaik-storage) level=2 ;;
    mosaik | mosaik-attest | mosaik-image | mosaik-jwt | mosaik-machines | mosaik-state) level=z ;;
    mosaik-collections | mosaik-groups | mosaik-messaging | mosaik-node | mosaik-peers | mosaik-server | mosaik-tee | mosaik-topics) level=z ;;
    *) exec "$@" ;;
    esac
    set -- "$@" -C opt-level=$level
    # Nothing is inlined across codegen units.
    if [[ $level == 2 && " $* " != *" incremental="* ]]; then set -- "$@" -C codegen-units=1; fi
    # Optimising turns assertions off by default.
    if [[ " $* " != *" debug-assertions="* ]]; then set -- "$@" -C debug-assertions=on; fi
    ;;
*" opt-level="* | *" --target "*) ;;
*" --test "* | *" --crate-type bin "*)
    # The tests start thousands of processes, and each would relocate megabytes.
    if [ "$(uname)" = Linux ]; then set -- "$@" -C relocation-model=static; fi
    ;;
esac
exec "$@"
