package notify

import "testing"

// The libraries of Standard Webhooks test themselves with these values.
func TestSignatureOfThePublishedExample(t *testing.T) {
	d := &Destination{}
	if err := d.setSigningKeys([]string{signingPrefix + "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"}); err != nil {
		t.Fatal(err)
	}
	got := sign(d.signingKeys, "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`))
	if want := "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
