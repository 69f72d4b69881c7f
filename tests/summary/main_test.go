package main

import (
	"slices"
	"strings"
	"testing"
)

func TestCountsWhatRan(t *testing.T) {
	events := `{"Action":"run","Package":"p","Test":"A"}
{"Action":"output","Package":"p","Test":"A","Output":"    a_test.go:1: broken\n"}
{"Action":"fail","Package":"p","Test":"A","Elapsed":0.1}
{"Action":"pass","Package":"p","Test":"B"}
{"Action":"output","Package":"p","Test":"C","Output":"    c_test.go:1: needs root\n"}
{"Action":"skip","Package":"p","Test":"C"}
{"Action":"output","Package":"p","Output":"FAIL\n"}
{"Action":"fail","Package":"p"}
`
	count := tally{output: map[string][]string{}}
	var out strings.Builder
	if err := count.read(strings.NewReader(events), &out); err != nil {
		t.Fatal(err)
	}
	if count.passed != 1 || count.failed != 1 || count.skipped != 1 {
		t.Errorf("counted %+v", count)
	}
	if !slices.Equal(count.again, []string{"p A\n"}) {
		t.Errorf("to run again: %q", count.again)
	}
	for _, want := range []string{"broken", "needs root", "FAIL  p", "pressure: "} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, out.String())
		}
	}
}

func TestTestsThatTakeLongAreToldOneByOne(t *testing.T) {
	count := tally{output: map[string][]string{}}
	var out strings.Builder
	if err := count.read(strings.NewReader(`{"Action":"pass","Package":"x/tests/site","Test":"TestPower/off"}
{"Action":"pass","Package":"x/tests/site","Test":"TestPower","Elapsed":71.2}
{"Action":"pass","Package":"x/fleet/site","Test":"TestQuick"}`+"\n"), &out); err != nil {
		t.Fatal(err)
	}
	if out.String() != "pass  TestPower (71 s)\n" {
		t.Errorf("%q", out.String())
	}
}

func TestPackageThatDoesNotCompileCounts(t *testing.T) {
	count := tally{output: map[string][]string{}}
	var out strings.Builder
	if err := count.read(strings.NewReader(`{"Action":"fail","Package":"other","Test":"A"}
{"Action":"output","Package":"other","Output":"FAIL\n"}
{"Action":"fail","Package":"other"}
{"Action":"fail","Package":"p"}`+"\n"), &out); err != nil {
		t.Fatal(err)
	}
	if count.failed != 2 || !slices.Equal(count.again, []string{"other A\n", "p\n"}) {
		t.Errorf("%d failures, %q", count.failed, count.again)
	}
}

// To run the one test again that has panicked would leave all those after it untried.
func TestPackageThatEndsEarlyFailsAsAWhole(t *testing.T) {
	count := tally{output: map[string][]string{}}
	if err := count.read(strings.NewReader(`{"Action":"fail","Package":"p","Test":"A"}
{"Action":"output","Package":"p","Output":"FAIL\tp\t366.980s\n"}
{"Action":"fail","Package":"p"}`+"\n"), &strings.Builder{}); err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(count.again, "p\n") {
		t.Errorf("failed are %q", count.again)
	}
}
