// Package cli reads the command lines of the example programs, and reports their errors.
package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

// The exit status of a program.
const (
	ExitOK     = 0
	ExitFailed = 1
	ExitUsage  = 2 // wrong arguments
)

// Main calls run with the arguments of the program, and exits. Ctrl-C and SIGTERM end ctx.
func Main(program string, run func(ctx context.Context, args []string) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	os.Exit(Report(os.Stderr, program, err))
}

// MainWithoutArguments is Main for a program whose only flag is -h, and that need not clean up
// after Ctrl-C.
func MainWithoutArguments(program, help string, run func(out io.Writer) error) {
	err := ParseFlags(NewFlags(program, help, os.Stdout), os.Args[1:])
	if err == nil {
		err = run(os.Stdout)
	}
	os.Exit(Report(os.Stderr, program, err))
}

// Report prints the error with which a program ends, and returns its exit status.
func Report(stderr io.Writer, program string, err error) (status int) {
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return ExitOK
	}
	fmt.Fprintf(stderr, "%s: %v\n", program, err)
	if errors.As(err, new(usageError)) {
		return ExitUsage
	}
	return ExitFailed
}

// Usagef is like fmt.Errorf, for wrong arguments of a program.
func Usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// Command returns the first argument in lower case, and the other arguments. The command is
// "help" for -h and its other spellings, and "" if there are no arguments.
func Command(args []string) (command string, rest []string) {
	if len(args) == 0 {
		return "", nil
	}
	switch command = strings.ToLower(args[0]); command {
	case "-h", "--h", "-help", "--help":
		command = "help"
	}
	return command, args[1:]
}
