# yaml-language-server: $schema=../../.atoll/app.schema.json
description: the settings of every site's nodes
