package main

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/parley-go/parley/routers/parleygin"
)

func ginRouter(s *service) http.Handler {
	router := gin.New()
	router.Use(gin.Recovery())
	router.GET("/healthz", func(c *gin.Context) { c.Status(http.StatusOK) })
	router.GET("/events", parleygin.Wrap(s.protectStreams), gin.WrapF(s.events))

	api := router.Group("/api", parleygin.Wrap(s.protectAPI))
	api.POST("/payments", func(c *gin.Context) {
		receipt, err := s.charge(c.Request.Context(), c.PostForm("card"))
		if err != nil {
			c.String(statusOf(err, c.Writer.Header()), "the payment has failed")
			return
		}
		c.String(http.StatusCreated, "%s", receipt)
	})
	return router
}
