#!/usr/bin/env bash
# Runs a compiler's command line, and appends its processor seconds to the file $MOSAIK_COMPILE_LOG.
# Cargo calls this script for every crate, and `xtask/src/test/costs.rs` reads the file.
[[ ${CARGO_CRATE_NAME:-} ]] || exec "$@"
name=$CARGO_PKG_NAME
if [[ $CARGO_CRATE_NAME != "${name//-/_}" ]]; then name+="/$CARGO_CRATE_NAME"; fi
if [[ " $* " == *" --test "* ]]; then name+=" (tests)"; fi
TIMEFORMAT="%U %S $name"
# Cargo's jobserver has low descriptors, which the compiler must inherit unchanged.
{ time "$@" 2>&200; } 200>&2 2>>"$MOSAIK_COMPILE_LOG"
