package blame

import "github.com/atollhq/atoll/fleet/internal/statustext"

// FailurePrefix begins the reason of every change that has stopped the trade.
const FailurePrefix = statustext.TradeFailure
