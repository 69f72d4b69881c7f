package secrets

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	var recipients []string
	for _, name := range []string{"hub", "region"} {
		key := recorder.Value(NewKey())(t)
		recorder.Save(t, "hub/variable/"+name+".key", key)
		recipients = append(recipients, recorder.Value(ParseKeyring(key))(t).Recipient())
	}
	encrypted := recorder.Value(NewVariableEncrypter(recipients))(t).Encrypt("oslo", "pos.terminalKey", "hunter2\n${é}")
	recorder.Save(t, "hub/variable/value.txt", []byte(encrypted))
}
