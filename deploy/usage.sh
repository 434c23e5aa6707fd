# shellcheck shell=bash

# usage CODE: prints the comment at the head of the running script, and exits.
usage() { sed -n '2,/^set /s/^# \{0,1\}//p' "$0"; exit "$1"; }
