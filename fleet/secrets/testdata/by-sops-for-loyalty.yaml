apiVersion: v1
kind: Secret
metadata:
    name: till
stringData:
    password: ENC[AES256_GCM,data:j70bRxQCiA==,iv:OyPGlOt7R17NqO4pIXzebNrJuES3fNXq7wNq/UwtIdU=,tag:YxM1+QoOtG11P184KOFwCw==,type:str]
sops:
    age:
        - enc: |
            -----BEGIN AGE ENCRYPTED FILE-----
            YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSA3dXNESkx4cW4rVGtwWG5z
            RWhjM2djNVQ3TmJzaHY0aHhDNzY3T3pQUUhrCkdPalFYY3dsK3c1VHh6Ulp4Zmpl
            eFlnQXdHbUtXZVNrclZjZ3NZdHRuVmsKLS0tIHk4UnBpQ2t5YUpFQnBmMXRFQjRn
            L2xVdW1SK00vU0dCV0ZBeGFSeE1lRm8KqEStsT2avZKQY2UNQ+ODdKblc9Nt2S+p
            v5mnUb7h8/37eu+CrQt0Q1x+OTA1WVlbEmzUDNEsFixHIk9zY0Emww==
            -----END AGE ENCRYPTED FILE-----
          recipient: age1v3nn7e8cpvwp3n443v9nxalawkpzj88zc79scfslvlsfmhck73lsze0j48
    encrypted_regex: ^(data|stringData)$
    lastmodified: "2026-12-31T00:11:32Z"
    mac: ENC[AES256_GCM,data:Rt6TmrdOIIwnNA4+ITVJaHINdIwpy4mzLi25jyLXfpS9prnyldhVqJzJ0CR11Jp11fN6kZA6UFjjPYA9kVgvXmOxbja8PbmebVtBm+hL3Wvygdj5Q2BxiSe073LLUEo+vgraBi0/0Z8QGpaZHoW6hyB/Zaf0uQ6HnnM/zmXpgbQ=,iv:ms56oJUrIAdBnACaLFf5DwzVEq7EyAM0sSNugCf8wWc=,tag:glYJeU9gXn9SzvaB5I/NUg==,type:str]
    version: 3.13.1
