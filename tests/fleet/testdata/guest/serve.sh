#!/bin/sh
# Answers one request as tests/images/till does. A sale is acknowledged only after fsync.
set -e
read -r _ path _
while read -r header && [ ${#header} -gt 1 ]; do :; done
case $path in
/sale/*)
	echo "${path#/sale/}" >>/data/sales
	sync /data/sales
	body="sold by the guest"
	;;
/sales | /boots) body=$(cat "/data$path") ;;
*) body=ready ;;
esac
printf 'HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s' ${#body} "$body"
