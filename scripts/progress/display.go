package main

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"time"
)

// display writes lines in the form of `step` in scripts/env.sh.
type display struct {
	w        io.Writer
	terminal bool
	what     string
	origin   time.Time // the start of the calling script
	drawn    bool      // the terminal's cursor is at the end of a status
}

// isTerminal leaves out the consoles that print escape sequences literally.
func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0 && os.Getenv("TERM") != "dumb" && runtime.GOOS != "windows"
}

func (d *display) interval() time.Duration {
	if d.terminal {
		return 2 * time.Second
	}
	return 30 * time.Second
}

func (d *display) status(now time.Time, text string) {
	d.clear()
	line := fmt.Sprintf("[%4.0f s] %s: %s", now.Sub(d.origin).Seconds(), d.what, text)
	if !d.terminal {
		line += "\n"
	}
	d.write(line)
	d.drawn = d.terminal
}

func (d *display) message(line string) {
	d.clear()
	d.write(line + "\n")
}

func (d *display) clear() {
	if d.drawn {
		d.write("\r\x1b[K")
	}
	d.drawn = false
}

func (d *display) write(text string) { _, _ = io.WriteString(d.w, text) } // a lost line must not fail the build
