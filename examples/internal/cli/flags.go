package cli

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"
)

// NewFlags returns the flags of a command such as "kv serve". The flag -h writes help and a list
// of the flags to out.
func NewFlags(command, help string, out io.Writer) *flag.FlagSet {
	flags := flag.NewFlagSet(command, flag.ContinueOnError)
	flags.SetOutput(out)
	flags.Usage = func() {
		fmt.Fprintln(flags.Output(), help)
		flags.PrintDefaults()
	}
	return flags
}

// Parse sets the flags, and returns the other arguments. Flags may stand after arguments, but not
// after "--". After -h the error is flag.ErrHelp.
func Parse(flags *flag.FlagSet, args []string) (arguments []string, err error) {
	for {
		if err := parseQuietly(flags, args); err != nil {
			return nil, err
		}
		parsed := len(args) - flags.NArg()
		if flags.NArg() == 0 || parsed > 0 && args[parsed-1] == "--" {
			return append(arguments, flags.Args()...), nil
		}
		arguments, args = append(arguments, flags.Arg(0)), flags.Args()[1:]
	}
}

// ParseFlags is Parse for a command that has only flags. So a list such as -nodes a, b, c needs
// no quotes.
func ParseFlags(flags *flag.FlagSet, args []string) error {
	var joined []string
	for i, arg := range args {
		continuesList := i > 0 && strings.HasSuffix(args[i-1], ",") && !strings.HasPrefix(arg, "-")
		if continuesList {
			joined[len(joined)-1] += arg
		} else {
			joined = append(joined, arg)
		}
	}
	arguments, err := Parse(flags, joined)
	if err != nil {
		return err
	}
	if len(arguments) > 0 {
		return Usagef("%s takes no argument %q: see %[1]s -h", flags.Name(), arguments[0])
	}
	return nil
}

// parseQuietly is like flags.Parse, but prints nothing except the help that the user asks for.
func parseQuietly(flags *flag.FlagSet, args []string) error {
	out := flags.Output()
	flags.SetOutput(io.Discard)
	err := flags.Parse(args)
	flags.SetOutput(out)
	switch {
	case errors.Is(err, flag.ErrHelp):
		flags.Usage()
	case err != nil:
		return Usagef("%w: see %s -h", err, flags.Name())
	}
	return err
}

// List returns the items of lists such as "a,b", "a b" and "a, b,".
func List(lists ...string) []string {
	return strings.FieldsFunc(strings.Join(lists, ","), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// A Keyword is a flag.Value that ignores letter case and spaces around the value.
type Keyword string

// String implements flag.Value.
func (k *Keyword) String() string { return string(*k) }

// Set implements flag.Value.
func (k *Keyword) Set(text string) error {
	*k = Keyword(strings.ToLower(strings.TrimSpace(text)))
	return nil
}

// A Duration is a flag.Value for times such as 5s and "200 ms". Its error shows how to write one.
type Duration time.Duration

// String implements flag.Value.
func (d *Duration) String() string { return time.Duration(*d).String() }

// Set implements flag.Value.
func (d *Duration) Set(text string) error {
	text = strings.ToLower(strings.TrimSpace(text))
	if number, unit, _ := strings.Cut(text, " "); strings.IndexFunc(unit, unicode.IsLetter) == 0 {
		text = number + unit
	}
	value, err := time.ParseDuration(text)
	if err != nil {
		return errors.New("write a number with a unit, such as 5s or 200ms")
	}
	*d = Duration(value)
	return nil
}
