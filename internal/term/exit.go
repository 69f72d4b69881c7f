package term

import "strconv"

// ExitCode is returned by a command that passes on the exit code of another program. Nothing more is printed.
type ExitCode int

func (c ExitCode) Error() string { return "exit code " + strconv.Itoa(int(c)) }
