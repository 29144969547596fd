#!/bin/bash
# A box with an ordinary Debian and holdfast's package mounts its volume by itself after a reboot and a power cut.
# deadline: 1500
QUICK=yes exec bash "$(dirname "$0")/../../long/stock-debian.sh"
