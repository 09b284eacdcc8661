#!/usr/bin/env bash
# Restarts the servers of kubernetes.yaml one at a time, which applies changes to their StatefulSet.
# A server stops only while all others are ready. Arguments, such as `--namespace shop`, go to kubectl.
set -euo pipefail
kubectl=(kubectl "$@")
replicas="$("${kubectl[@]}" get statefulset server --output 'jsonpath={.spec.replicas}')"

# Sets `ready` and `unready`. A pod that is missing or being deleted is unready.
look() {
    local pods ordinal
    local line='{.metadata.name} {.status.conditions[?(@.type=="Ready")].status}{.metadata.deletionTimestamp}'
    pods="$("${kubectl[@]}" get pods --selector app=mosaik-server --output "jsonpath={range .items[*]},$line,{end}")"
    ready='' unready=''
    for ((ordinal = 0; ordinal < replicas; ordinal++)); do
        if [[ $pods == *",server-$ordinal True,"* ]]; then ready+=" server-$ordinal"; else unready+=" server-$ordinal"; fi
    done
}

# wait_for_all [EXCEPT]
wait_for_all() {
    local reported=''
    while true; do
        look
        if [[ -z $unready || $unready == " ${1:-}" ]]; then return; fi
        if [[ $unready != "$reported" ]]; then echo "waiting for$unready"; fi
        reported=$unready
        sleep 1
    done
}

look
# An unready server goes first, because the change may be its repair.
for pod in $unready $ready; do
    wait_for_all "$pod"
    "${kubectl[@]}" delete pod "$pod" --ignore-not-found
done
wait_for_all
echo "all servers have restarted and are ready"
