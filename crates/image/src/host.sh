# Sourced by /init. Exports what the host says about the network, which is not measured.
# The names are fixed and the values restricted, because a variable such as LD_PRELOAD would let
# the host change what the program does.
from_host() {
    file=/sys/firmware/qemu_fw_cfg/by_name/opt/mosaik/$1/raw
    [ -e "$file" ] || return 0
    value=$($b head -c 4097 "$file")
    case $value in
    '' | -* | *[!$3]*) value= ;;
    esac
    if [ -n "$value" ] && [ "${#value}" -le "$4" ]; then
        export "$2=$value"
    else
        echo "image: the host's value for $2 is invalid and was ignored"
    fi
}
from_host port MOSAIK_PORT '0-9' 5
from_host peers MOSAIK_PEERS '][0-9A-Za-z@:.,_-' 4096
