#!/bin/bash
# A stand-in for crontab(1), which keeps the table in ~/crontab.
if [ "$1" = - ]; then
    cat >~/crontab
elif [ -e ~/crontab ]; then
    cat ~/crontab
else
    echo "no crontab for $USER" >&2
    exit 1
fi
