# The replicas of a service share its volumes. `app` stands for your image, which runs replica.js.
services:
  app:
    image: app
    restart: unless-stopped
    stop_grace_period: 180s # A replica stays while others finish their jobs.
    deploy: { replicas: 3 } # Further ones join as learners.
    # Only this project's containers and this host can reach the peer port.
    environment:
      { PEER_LISTEN: '[::]:7301', TRUSTED_NETWORK: 'true', DATA_DIR: /data, HOST: '::', PORT: '8080' }
    volumes: ['data:/data']
volumes:
  data:
