# timed LABEL COMMAND...: runs a command, and prints its time by the clock and its CPU time, which
# includes the processes that it has waited for.
timed() {
  local TIMEFORMAT="$1 took %0R s. CPU time: %0U s user, %0S s system."
  time "${@:2}"
}
