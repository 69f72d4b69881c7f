package statustext

// Done begins the message of a rollout that is done. A hold leaves the state as it is, so the message has to show it.
func Done(held bool) string {
	if held {
		return "held after it was done, so no further site gets it"
	}
	return "given to all sites"
}
