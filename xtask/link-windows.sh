#!/usr/bin/env bash
# Links a program for x86_64-pc-windows-msvc with MinGW's C runtime in place of Microsoft's. The result
# is only meant for Wine. `cargo xtask platforms` puts the import libraries into $MOSAIK_WINDOWS_LIBRARIES.
set -eu
mingw() { x86_64-w64-mingw32-gcc "-print-file-name=$1"; }

if [[ " $* " == *" /DLL "* ]]; then
    start=("$(mingw dllcrt2.o)" /entry:DllMainCRTStartup)
else
    start=("$(mingw crt2.o)")
fi
# The first three names differ in MinGW. Of the last two symbols, only the presence matters.
aliases=(
    __chkstk=___chkstk_ms __CxxFrameHandler3=__CxxFrameHandler __image_base__=__ImageBase
    _fltused=__ImageBase '??_7type_info@@6B@=__ImageBase'
)
exec lld-link "$@" -lldmingw /debug:none "/libpath:$MOSAIK_WINDOWS_LIBRARIES" "${start[@]}" \
    mingw32.lib mingwex.lib msvcrt.lib "$(mingw libgcc.a)" "${aliases[@]/#//alternatename:}"
