# Five nodes for foreman, goreman, overmind, ... (`npm start` does the same without them.)
# procfile.js is the cordwood command with its data in cordwood-data/procfile: see docs/operations.md.
cordwood1: node dist/bin/procfile.js --id 1 --cluster http://127.0.0.1:12379,http://127.0.0.1:22379,http://127.0.0.1:32379,http://127.0.0.1:42379,http://127.0.0.1:52379 --port 12380
cordwood2: node dist/bin/procfile.js --id 2 --cluster http://127.0.0.1:12379,http://127.0.0.1:22379,http://127.0.0.1:32379,http://127.0.0.1:42379,http://127.0.0.1:52379 --port 22380
cordwood3: node dist/bin/procfile.js --id 3 --cluster http://127.0.0.1:12379,http://127.0.0.1:22379,http://127.0.0.1:32379,http://127.0.0.1:42379,http://127.0.0.1:52379 --port 32380
cordwood4: node dist/bin/procfile.js --id 4 --cluster http://127.0.0.1:12379,http://127.0.0.1:22379,http://127.0.0.1:32379,http://127.0.0.1:42379,http://127.0.0.1:52379 --port 42380
cordwood5: node dist/bin/procfile.js --id 5 --cluster http://127.0.0.1:12379,http://127.0.0.1:22379,http://127.0.0.1:32379,http://127.0.0.1:42379,http://127.0.0.1:52379 --port 52380
