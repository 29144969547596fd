#!/bin/bash
# The leader loses power at random moments under a stream of wishes: five times here, a hundred times in `make chaos`.
# deadline: 900
CHAOS_CUTS=5 exec bash "$(dirname "$0")/../../long/chaos.sh"
