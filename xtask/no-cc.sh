#!/bin/sh
# Replaces the C compiler and the archiver during a type check for another system. The build scripts
# of ring and blake3 call both, but `cargo check` links nothing, so empty libraries are enough.
for argument; do
    case $argument in
    *.a) : >"${argument#-out:}" ;;
    esac
done
