module.exports = {
  apps: [
    {
      name: 'app',
      script: 'app.js',
      instances: 3,
      exec_mode: 'cluster',
      kill_timeout: 180_000,
      listen_timeout: 30_000,
    },
  ],
};
