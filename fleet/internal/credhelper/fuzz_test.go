package credhelper

import "testing"

// An answer gives a secret, or one fixed error that therefore cannot quote a secret.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{`{"Username":"AWS","Secret":"s"}`, `{"Username":"<token>","Secret":"s"}`, `{"Secret":1}`, "null"} {
		f.Add([]byte(seed))
	}
	_, refusal := parse(nil)
	f.Fuzz(func(t *testing.T, out []byte) {
		login, err := parse(out)
		if hasSecret := login.Password+login.RefreshToken != ""; hasSecret == (err != nil) || (err != nil && err.Error() != refusal.Error()) {
			t.Errorf("%+v, %v", login, err)
		}
	})
}
