// Command badversion is a version of atoll that can say its name, and runs no node: it ends at once, or hangs when it is built with main.hangs=yes.
package main

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

var hangs string

func main() {
	if len(os.Args) > 1 && os.Args[1] == "version" {
		fmt.Println("atoll v99.0.0")
		return
	}
	if hangs == "yes" {
		signal.Ignore(syscall.SIGTERM)
		time.Sleep(time.Hour) // an empty select would end it, as a deadlock
	}
	os.Exit(1)
}
