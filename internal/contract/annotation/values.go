package annotation

import (
	"errors"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Each function here stores a valid value in its first argument, or leaves that alone and describes the valid values.

var (
	tokenPattern     = regexp.MustCompile("^[-!#$%&'*+.^_`|~0-9A-Za-z]+$")
	hostPattern      = regexp.MustCompile(`^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`)
	authorityPattern = regexp.MustCompile(`^[-.0-9A-Za-z_]+(:\d{1,5})?$`)
	originPattern    = regexp.MustCompile(`^(\*|null|[a-z]+://(\*\.)?[-.0-9A-Za-z]+(:\d{1,5})?)$`)
	pathPattern      = regexp.MustCompile(`^/[!-#%-:<-~]*$`) // printable, without "$" and ";"
	targetPattern    = regexp.MustCompile(`^(/|\$[1-9])([!"%->@-~]|\$[1-9])*$`)
	sizePattern      = regexp.MustCompile(`^(\d{1,18})([kmg]?)$`)
)

func list(value string) []string {
	return strings.FieldsFunc(value, func(r rune) bool { return r == ',' || r == ' ' || r == '\n' || r == '\t' })
}

func matching(to *string, value string, pattern *regexp.Regexp, valid string) error {
	if value != "" && !pattern.MatchString(value) {
		return errors.New(valid)
	}
	*to = value
	return nil
}

func allMatching(to *[]string, value string, pattern *regexp.Regexp, valid string) error {
	items := list(value)
	if slices.ContainsFunc(items, func(item string) bool { return !pattern.MatchString(item) }) {
		return errors.New(valid + ", separated by commas")
	}
	*to = items
	return nil
}

func token(to *string, value string) error {
	return matching(to, value, tokenPattern, "a name of letters, digits, - and _")
}

func path(to *string, value string) error {
	return matching(to, value, pathPattern, "a path that starts with /, without spaces or nginx variables")
}

func target(to *string, value string) error {
	return matching(to, value, targetPattern, "a path with $1 to $9 for the captures, without a query or nginx variables")
}

func authority(to *string, value string) error {
	return matching(to, value, authorityPattern, "a host name with an optional port, without nginx variables")
}

func tokens(to *[]string, value string) error { return allMatching(to, value, tokenPattern, "names") }

func hosts(to *[]string, value string) error {
	return allMatching(to, strings.ToLower(value), hostPattern, "host names")
}

func origins(to *[]string, value string) error {
	return allMatching(to, value, originPattern, "origins such as https://shop.example")
}

func oneOf(to *string, value string, valid ...string) error {
	if value != "" && !slices.Contains(valid, value) {
		return errors.New(strings.Join(valid, " or "))
	}
	*to = value
	return nil
}

func flag(to *bool, value string) error {
	if value == "" {
		return nil
	}
	on, err := strconv.ParseBool(value)
	if err != nil {
		return errors.New(`"true" or "false"`)
	}
	*to = on
	return nil
}

func optionalFlag(to **bool, value string) error {
	var on bool
	err := flag(&on, value)
	if err == nil && value != "" {
		*to = &on
	}
	return err
}

func integer(to *int, value string) error {
	n, err := strconv.ParseInt(value, 10, 32)
	if err != nil {
		return errors.New("a whole number")
	}
	*to = int(n)
	return nil
}

func seconds(to *time.Duration, value string) error {
	n, err := strconv.ParseUint(strings.TrimSuffix(value, "s"), 10, 31)
	if err != nil {
		return errors.New(`a number of seconds, such as "120"`)
	}
	*to = time.Duration(n) * time.Second
	return nil
}

func size(to *int64, value string) error {
	if m := sizePattern.FindStringSubmatch(strings.ToLower(value)); m != nil {
		n, _ := strconv.ParseInt(m[1], 10, 64) // 18 digits fit
		if shift := map[string]int{"k": 10, "m": 20, "g": 30}[m[2]]; n < 1<<(62-shift) {
			*to = n << shift
			return nil
		}
	}
	return errors.New(`a size such as 512k, 8m or 1g, or "0" for no limit`)
}

func ranges(to *[]netip.Prefix, value string) error {
	invalid := errors.New("addresses or ranges such as 10.0.0.0/24, separated by commas")
	var prefixes []netip.Prefix
	for _, item := range list(value) {
		prefix, err := netip.ParsePrefix(item)
		if addr, bad := netip.ParseAddr(item); bad == nil {
			prefix, err = addr.Prefix(addr.BitLen())
		}
		if err != nil {
			return invalid
		}
		prefixes = append(prefixes, prefix.Masked())
	}
	if len(prefixes) == 0 { // probably a template without its value, which must not mean "everybody"
		return invalid
	}
	*to = prefixes
	return nil
}

func redirectStatus(to *int, value string) error {
	err := oneOf(&value, value, "301", "302", "303", "307", "308")
	if err == nil && value != "" {
		err = integer(to, value)
	}
	return err
}

func location(to *Redirect, value string) error {
	if value == "" {
		return nil
	}
	base, keep := strings.CutSuffix(value, "$request_uri")
	u, err := url.Parse(base)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || !authorityPattern.MatchString(u.Host) ||
		strings.ContainsAny(base, "$ ") || (keep && base != u.Scheme+"://"+u.Host) {
		return errors.New("an http or https URL; the only variable is $request_uri, directly after the host")
	}
	to.URL, to.KeepURI = base, keep
	return nil
}
