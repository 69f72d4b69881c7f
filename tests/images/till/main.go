// Command till is the till API of the lab's shop. It opens a connection to the PostgreSQL at the name db, or at PGHOST,
// for each request, and gives that 2 s.
//
//	POST /sale/N   records sale N; repeating it is harmless
//	POST /charge/N only has sale N paid, as a payment gateway would
//	GET /sales     lists the numbers of all sales
//	GET /healthz   asks the database
//	GET /metrics   counts and times the sales; sale 0 is the trade check's
//
// Below /pooled, the routes of the sales use a connection pool. Below /patient they wait 10 s for a connection, and
// open another one if it breaks.
//
// TILL_VERSION names the release. One that ends in "crash" does not start. One that ends in "wrong" passes its probe and
// refuses every sale, and one that ends in "flaky" refuses every fifth. One that ends in "cold" passes its probe but
// refuses the sales of the first two seconds, and one that begins with "slow" takes half a minute to listen.
//
// With PAYMENT_URL and PAYMENT_KEY, a payment provider has to approve each sale. TILL_COLUMN names the column of the
// sales after a migration. With an argument, the command runs that SQL, prints the result and exits.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

func answer(work func(*http.Request) (string, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		text, err := work(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_, _ = fmt.Fprint(w, text) // the client notices
	}
}

// counted measures sales as an ordinary app does, whose series exist only after their first event.
func counted(sell func(*http.Request, database) error) func(*http.Request, database) error {
	sales := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "till_sales_total"}, []string{"source", "result"})
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "till_sale_seconds"}, []string{"source"})
	prometheus.MustRegister(sales, seconds)
	return func(r *http.Request, db database) error {
		source, result, began := "customer", "sold", time.Now()
		if r.PathValue("n") == "0" {
			source = "check"
		}
		err := sell(r, db)
		if err != nil {
			result = "refused"
		}
		sales.WithLabelValues(source, result).Inc()
		seconds.WithLabelValues(source).Observe(time.Since(began).Seconds())
		return err
	}
}

func main() {
	db := reconnecting(2 * time.Second)
	if len(os.Args) > 1 {
		rows, err := db.query(context.Background(), os.Args[1])
		if err != nil {
			log.Fatal(err)
		}
		fmt.Print(rows)
		return
	}
	version := os.Getenv("TILL_VERSION")
	if strings.HasSuffix(version, "crash") {
		log.Fatal("this version cannot start")
	}
	if strings.HasPrefix(version, "slow") {
		time.Sleep(30 * time.Second)
	}
	firstSale := sync.OnceValue(time.Now)
	sell := counted(func(r *http.Request, db database) error {
		n, err := strconv.ParseInt(r.PathValue("n"), 10, 64)
		if err != nil {
			return err
		}
		if strings.HasSuffix(version, "cold") && time.Since(firstSale()) < 2*time.Second {
			return errors.New("this version is warming up")
		}
		err = charge(r.Context(), version, r.PathValue("n"))
		if err != nil {
			return err
		}
		if strings.HasSuffix(version, "flaky") && n%5 == 4 {
			return errors.New("this version refuses every fifth sale")
		}
		return db.sell(r.Context(), n)
	})
	pool, err := pooled()
	if err != nil {
		log.Fatal(err)
	}
	patient := reconnecting(10 * time.Second)
	patient.repeats = true
	mux := http.NewServeMux()
	for prefix, db := range map[string]database{"": db, "/pooled": pool, "/patient": patient} {
		mux.Handle("POST "+prefix+"/sale/{n}", answer(func(r *http.Request) (string, error) { return "sold by " + version, sell(r, db) }))
		mux.Handle("GET "+prefix+"/sales", answer(func(r *http.Request) (string, error) { return db.sales(r.Context()) }))
	}
	mux.Handle("POST /charge/{n}", answer(func(r *http.Request) (string, error) {
		return "paid", charge(r.Context(), version, r.PathValue("n"))
	}))
	mux.Handle("GET /metrics", promhttp.Handler())
	mux.Handle("GET /healthz", answer(func(r *http.Request) (string, error) { return db.query(r.Context(), "select 1") }))

	server := &http.Server{Addr: ":8080", Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	stop, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	// No other host reaches this port, as if a NetworkPolicy had closed it.
	private := &http.Server{Addr: "127.0.0.1:9090", Handler: promhttp.Handler(), ReadHeaderTimeout: 10 * time.Second}
	go func() { log.Fatal(private.ListenAndServe()) }()
	go func() {
		if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
			log.Fatal(err)
		}
	}()
	<-stop.Done()
	_ = server.Shutdown(context.Background()) // finishes the sales in progress
}
