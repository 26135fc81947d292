#!/bin/sh
# Runs a serve command of the quick start for TestQuickStart.
cd "$QUICKSTART_DIR" && eval "exec env $QUICKSTART_COMMAND"
