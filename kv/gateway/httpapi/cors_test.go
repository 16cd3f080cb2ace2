package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func FuzzParseOrigin(f *testing.F) {
	for text, want := range map[string]string{
		"*": "*", "HTTPS://App.Example:443/": "https://app.example", "http://[::1]:5173": "http://[::1]:5173",
		"http://localhost:443": "http://localhost:443", "capacitor://localhost": "capacitor://localhost",
		"": "", "null": "", "app.example": "", "https://*.example": "", "https://app.example/chat": "", "https://a@app.example": "",
		"https://app.example:65536": "", "https://app.example\n": "", "https://例.example": "",
	} {
		if got, err := ParseOrigins([]string{text}); strings.Join(got, "") != want || (err != nil) != (want == "") {
			f.Errorf("%q gives %q, %v", text, got, err)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		origin, ok := parseOrigin(text)
		if again, okAgain := parseOrigin(origin); ok && (!okAgain || again != origin) {
			t.Errorf("%q gives %q, and then %q", text, origin, again)
		}
	})
}

func TestOnlyAllowedOriginsMayReadAnswers(t *testing.T) {
	const app = "https://app.example"
	for _, c := range []struct {
		origins   Origins
		from      string
		preflight int
	}{
		{nil, app, http.StatusForbidden},
		{Origins{app}, app, http.StatusNoContent},
		{Origins{anyOrigin}, app, http.StatusNoContent},
		{Origins{app}, app + ".test", http.StatusForbidden},
		{Origins{app}, "http://app.example", http.StatusForbidden},
		{Origins{app}, "null", http.StatusForbidden},
	} {
		for method, want := range map[string]int{http.MethodOptions: c.preflight, http.MethodGet: http.StatusNotFound} {
			w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/v1/inbox", nil)
			r.Header.Set("Origin", c.from)
			r.Header.Set("Access-Control-Request-Method", http.MethodGet)
			c.origins.allow(http.NotFound)(w, r)
			if readable := w.Header().Get("Access-Control-Allow-Origin") != ""; w.Code != want || readable != (c.preflight == http.StatusNoContent) {
				t.Errorf("%s from %s with %q: status %d, %v", method, c.from, c.origins, w.Code, w.Header())
			}
		}
	}
}
