package main

import (
	"net/http"

	"github.com/labstack/echo/v4"
	"github.com/labstack/echo/v4/middleware"

	"github.com/parley-go/parley/routers/parleyecho/echov4"
)

func echo4Router(s *service) http.Handler {
	router := echo.New()
	router.Use(middleware.Recover())
	router.GET("/healthz", func(c echo.Context) error { return c.NoContent(http.StatusOK) })
	router.GET("/events", echo.WrapHandler(http.HandlerFunc(s.events)), echov4.Wrap(s.protectStreams))

	api := router.Group("/api", echov4.Wrap(s.protectAPI))
	api.POST("/payments", func(c echo.Context) error {
		receipt, err := s.charge(c.Request().Context(), c.FormValue("card"))
		if err != nil {
			return echo.NewHTTPError(statusOf(err, c.Response().Header()), "the payment has failed")
		}
		return c.String(http.StatusCreated, receipt)
	})
	return router
}
