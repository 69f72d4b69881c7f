package diagnose

import (
	"bytes"
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	var out bytes.Buffer
	a := Archive{Report: recorder.Fill(Report{}), Files: []File{{NodeDir("n1") + "atoll.log", []byte("started\n")}}}
	recorder.Must(t, a.Write(&out))
	recorder.Save(t, "site/support.tar.gz", out.Bytes())
}
