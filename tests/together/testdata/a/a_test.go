package a_test

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "child" {
		fmt.Print("the child of a")
		return
	}
	m.Run()
}

func TestChild(t *testing.T) {
	child := exec.Command("/proc/self/exe", "child")
	child.Env, child.Dir = []string{}, "/"
	out, err := child.CombinedOutput()
	t.Log(string(out), err)
}

func FuzzSeeds(f *testing.F) {
	f.Add("seed")
	f.Fuzz(func(t *testing.T, text string) { t.Log("got", text) })
}
