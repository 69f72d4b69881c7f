package source

import (
	"fmt"
	"testing"
)

func TestTheTeamsOfAHost(t *testing.T) {
	for text, want := range map[string]string{
		"": "[]", "*": "[*]", "loyalty, signage\n": "[loyalty signage]", "Loyalty": "", "loyal*": "", "[a]": "",
	} {
		host, err := hostOf(map[string][]byte{"host": []byte("a.example"), "teams": []byte(text)})
		if (err != nil) != (want == "") || (err == nil && fmt.Sprint(host.Teams) != want) {
			t.Errorf("%q gives %v: %v", text, host.Teams, err)
		}
	}
}
