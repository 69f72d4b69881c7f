package cli

import (
	"strings"
	"testing"
)

func TestParseDebugArgs(t *testing.T) {
	for line, want := range map[string]*debugArgs{
		"debug -it pos --image a -- sh -n x --image b": {namespace: "default", image: "a", end: 5},
		"-n debug debug pos --image=a":                 {namespace: "debug", image: "a", end: 5},
		"debug -nshop node --profile general":          {namespace: "shop", keepsProfile: true, end: 5},
		"debug --namespace=shop node/n1":               {namespace: "shop", keepsProfile: true, end: 3},
		"debug node --image":                           {namespace: "default", end: 3},
		"debug --help":                                 nil,
		"-n debug get pods":                            nil,
		"logs debug":                                   nil,
	} {
		got, isDebug := parseDebugArgs(strings.Fields(line))
		if isDebug != (want != nil) || (isDebug && got != *want) {
			t.Errorf("%s: %+v, %v; want %+v", line, got, isDebug, want)
		}
	}
}
