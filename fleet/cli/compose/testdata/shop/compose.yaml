name: corner_shop
x-server: &server
  restart: unless-stopped
services:
  proxy:
    <<: *server
    image: nginx:1.27
    ports: ["8080:80", "127.0.0.1:9113:9113"]
    volumes:
      - ./nginx:/etc/nginx/conf.d:ro
      - uploads:/srv/uploads:ro
    networks: [front]
    tmpfs: /tmp:size=16m
  app:
    <<: *server
    image: registry.example.com/till:${TILL_VERSION}
    command: sh -c 'exec till --lanes $${LANES:-4} --started "$$(date)" --site $${site}'
    user: "1000:1000"
    expose: [8000]
    environment:
      DATABASE_URL: postgres://till:${DB_PW}@sales_db/till
      CURRENCY: NO
    volumes: [uploads:/uploads]
    networks: [front, back]
    depends_on:
      sales_db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
    deploy:
      resources:
        limits: {cpus: "0.5", memory: 256M}
  migrate:
    image: registry.example.com/till:${TILL_VERSION}
    entrypoint: [till, migrate, --password, "${DB_PW}"]
    networks: [back]
  sales_db:
    <<: *server
    image: postgres:16.4
    container_name: db
    environment:
      - POSTGRES_USER=till
      - POSTGRES_PASSWORD_FILE=/run/secrets/db
    secrets: [db]
    volumes:
      - sales:/var/lib/postgresql/data
      - ./seed/prices.sql:/docker-entrypoint-initdb.d/prices.sql
    healthcheck:
      test: pg_isready -U $$POSTGRES_USER
      interval: 10s
    networks: [back]
  debug:
    image: busybox
    profiles: [debug]
    ulimits: {nofile: 100}
networks: {front: {}, back: {}}
volumes: {sales: {}, uploads: {}}
secrets:
  db: {environment: DB_PW}
