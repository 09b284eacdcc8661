#!/usr/bin/env bash
# Adds the flags for the tests' build that a Cargo profile cannot express. `cargo xtask` makes Cargo
# call this script for the workspace's crates, with the compiler's command line as its arguments.
set -eu
case " $* " in
*" --print"* | *" incremental="* | *" codegen-units="* | *" opt-level=3 "*) ;;
# Each codegen unit compiles its own copy of the inline functions that it calls.
*" --crate-name "*) set -- "$@" -C codegen-units=4 ;;
esac
case "${CARGO_PKG_NAME:-}: $* " in
# Cargo's questions about the compiler, and builds that a profile optimises.
*" --print"* | *" opt-level="*) ;;
# The whole test suite repays optimising the core libraries, but not their unit tests. Optimising turns
# assertions off by default.
mosaik:*" --crate-type lib "* | mosaik-primitives:*" --crate-type lib "* | mosaik-protocol:*" --crate-type lib "* | \
    mosaik-state:*" --crate-type lib "* | mosaik-storage:*" --crate-type lib "* | \
    mosaik-machines:*" --crate-type lib "* | mosaik-image:*" --crate-type lib "* | mosaik-jwt:*" --crate-type lib "*)
    case "$*" in
    *debug-assertions=*) set -- "$@" -C opt-level=z ;;
    *) set -- "$@" -C opt-level=z -C debug-assertions=on ;;
    esac
    ;;
*" --test "* | *" --crate-type bin "*)
    # The tests start thousands of processes, and each would relocate megabytes.
    if [ "$(uname)" = Linux ]; then set -- "$@" -C relocation-model=static; fi
    ;;
esac
exec "$@"
